"""Judges whether a race was fair, and whether Rhumb met its bounds in the geometric mean over the seeds."""

from collections.abc import Iterator, Sequence

from benchmarks.intervals import Ratio, overall
from benchmarks.routing.lanes import CANDIDATES, PREVIOUS, RIVALS
from benchmarks.routing.loads import LOADS
from benchmarks.routing.results import Run, Series

DURATION_BOUND = 1.05
TTFT_BOUND = 1.25
OVERALL_BOUNDS = dict.fromkeys(RIVALS, 0.95) | {PREVIOUS: 1.03}

TAIL_LOADS = ("agents", "synthetic", "documents")
TAIL_RIVALS = ("smg", "vllm-router")
TAIL_LABEL = f"the better of {' and '.join(TAIL_RIVALS)}"
TAIL_BOUND = 0.5

# Each stands for the best of its routers on each load.
YARDSTICKS: dict[str, Sequence[str]] = {
    **{rival: [rival] for rival in RIVALS},
    TAIL_LABEL: TAIL_RIVALS,
    PREVIOUS: [PREVIOUS],
}

MAX_CPU_BUSY = 0.85
MAX_LATE_SECONDS = 0.1  # about one step of the engine


def find_unfairness(run: Run) -> Iterator[str]:
    if run.cpu_busy > MAX_CPU_BUSY:
        yield f"{run.name}: the CPUs were {run.cpu_busy:.0%} busy, over {MAX_CPU_BUSY:.0%}"
    if run.late_p99 > MAX_LATE_SECONDS:
        yield f"{run.name}: 1% of the requests were sent {run.late_p99:.2f} s late, over {MAX_LATE_SECONDS} s"
    if run.missing_tokens:
        yield f"{run.name}: vllm-router routed {run.missing_tokens} requests without their tokens (missing_tokens)"


def group(runs: list[Run]) -> list[Series]:
    ordered = sorted(runs, key=lambda run: run.seed)
    return [Series(load, own) for load in LOADS if (own := [run for run in ordered if run.load == load])]


def best_rival(ratios: dict[str, Ratio]) -> str:
    return max(ratios, key=lambda rival: ratios[rival].mean)


def overall_ratio(loads: list[Series], name: str, rivals: Sequence[str], figure: str) -> Ratio | None:
    """Returns the ratio over the loads to each load's best of the rivals, if all ran beside the router on all loads."""
    by_load = [series.ratios(name, rivals, figure) for series in loads]
    if not by_load or any(len(ratios) < len(rivals) for ratios in by_load):
        return None
    return overall([ratios[best_rival(ratios)] for ratios in by_load])


def tail_loads(loads: list[Series]) -> list[Series]:
    """Returns all loads of the bound on the tail, or none."""
    chosen = [series for series in loads if series.load in TAIL_LOADS]
    return chosen if len(chosen) == len(TAIL_LOADS) else []


def tail_ratio(loads: list[Series], name: str) -> Ratio | None:
    return overall_ratio(tail_loads(loads), name, TAIL_RIVALS, "ttft_p99")


def ratios_to(series: Series, rival: str) -> list[Ratio]:
    """Returns the ratios of the p99 TTFT for the candidates that ran beside the rival."""
    return [ratio for name in CANDIDATES if (ratio := overall_ratio([series], name, [rival], "ttft_p99"))]


def is_judged(loads: list[Series]) -> bool:
    return any(ratios_to(series, rival) for series in loads for rival in OVERALL_BOUNDS)


def find_load_shortfalls(series: Series, name: str) -> Iterator[str]:
    previous = overall_ratio([series], name, [PREVIOUS], "ttft_p99")
    if previous and previous.interval and previous.interval[0] > 1:
        yield f"{name}'s p99 TTFT is {previous:.3f} times {PREVIOUS}'s, and the whole interval is over 1"
    durations, ttfts = series.ratios(name, RIVALS, "duration"), series.ratios(name, RIVALS, "ttft_p99")
    if not durations:
        return
    for label, ratios, bound in (("mean duration", durations, DURATION_BOUND), ("p99 TTFT", ttfts, TTFT_BOUND)):
        rival = best_rival(ratios)
        if ratios[rival].mean > bound:
            yield f"{name}'s {label} is {ratios[rival]:.3f} times {rival}'s, over {bound}"
    own, fastest = map(sum, zip(*series.pairs(name, best_rival(durations), "errors"), strict=True))
    if own > fastest:  # refusing requests would shorten the others
        yield f"{name} failed {own} requests, and the fastest rival {fastest}"


def missing_loads(loads: list[Series]) -> list[str]:
    return [load for load in LOADS if all(series.load != load for series in loads)]


def find_shortfalls(loads: list[Series]) -> Iterator[str]:
    for name in CANDIDATES:
        for series in loads:
            yield from (f"{series.load}: {shortfall}" for shortfall in find_load_shortfalls(series, name))
        if (ratio := tail_ratio(loads, name)) and ratio.mean > TAIL_BOUND:
            yield f"{', '.join(TAIL_LOADS)}: {name}'s p99 TTFT is {ratio:.3f} times {TAIL_LABEL}, over {TAIL_BOUND}"
        if missing_loads(loads):  # on some loads, no router can lead
            continue
        for rival, bound in OVERALL_BOUNDS.items():
            if (ratio := overall_ratio(loads, name, [rival], "duration")) and ratio.mean > bound:
                yield f"the geometric mean of {name}'s durations is {ratio:.3f} times {rival}'s, over {bound}"


def find_gaps(loads: list[Series]) -> Iterator[str]:
    """Yields what the runs cannot show."""
    if names := missing_loads(loads):
        yield f"the geometric mean of the durations, because these loads were left out: {', '.join(names)}"
    if not any(tail_ratio(loads, name) for name in CANDIDATES):
        yield f"the p99 TTFT against {TAIL_LABEL}, which needs both on {', '.join(TAIL_LOADS)}"
    for rival in OVERALL_BOUNDS:
        if names := [series.load for series in loads if not ratios_to(series, rival)]:
            yield f"Rhumb against {rival} on {', '.join(names)}"
    if names := [series.load for series in loads if any(not ratio.interval for ratio in ratios_to(series, PREVIOUS))]:
        yield f"the p99 TTFT against {PREVIOUS} on {', '.join(names)}, because an interval needs two seeds"
