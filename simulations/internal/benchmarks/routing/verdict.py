"""Judges whether a race was fair, and whether Rhumb met its bounds."""

from collections.abc import Iterator
from statistics import geometric_mean

from benchmarks.routing.lanes import CANDIDATES, PREVIOUS, RIVALS
from benchmarks.routing.loads import LOADS
from benchmarks.routing.results import Run

DURATION_BOUND = 1.05
TTFT_BOUND = 1.25
OVERALL_BOUNDS = dict.fromkeys(RIVALS, 0.95) | {PREVIOUS: 1.03}

MAX_CPU_BUSY = 0.85
MAX_LATE_SECONDS = 0.1  # about one step of the engine


def find_unfairness(run: Run) -> Iterator[str]:
    if run.cpu_busy > MAX_CPU_BUSY:
        yield f"{run.load}: the CPUs were {run.cpu_busy:.0%} busy, over {MAX_CPU_BUSY:.0%}"
    if run.late_p99 > MAX_LATE_SECONDS:
        yield f"{run.load}: 1% of the requests were sent {run.late_p99:.2f} s late, over {MAX_LATE_SECONDS} s"
    if run.missing_tokens:
        yield f"{run.load}: vllm-router routed {run.missing_tokens} requests without their tokens (missing_tokens)"


def pairings(run: Run) -> set[tuple[str, str]]:
    """Returns the pairs of a candidate and a rival that both ran. The previous release counts as a rival."""
    return {(name, rival) for name in CANDIDATES for rival in OVERALL_BOUNDS if {name, rival} <= run.routers.keys()}


def overall_ratios(runs: list[Run]) -> dict[tuple[str, str], float]:
    """Returns the geometric mean of a candidate's durations over a rival's, for the pairs that are in all runs."""
    return {
        (name, rival): geometric_mean(run.routers[name].duration / run.routers[rival].duration for run in runs)
        for name, rival in sorted(set.intersection(*map(pairings, runs)))
    }


def find_load_shortfalls(run: Run, name: str) -> Iterator[str]:
    rivals = [figures for rival, figures in run.routers.items() if rival in RIVALS]
    if not rivals or name not in run.routers:
        return
    own = run.routers[name]
    fastest = min(rivals, key=lambda rival: rival.duration)
    if (ratio := own.duration / fastest.duration) > DURATION_BOUND:
        yield f"{run.load}: {name}'s mean duration is {ratio:.3f} times the best rival's, over {DURATION_BOUND}"
    if (ratio := own.ttft_p99 / min(rival.ttft_p99 for rival in rivals)) > TTFT_BOUND:
        yield f"{run.load}: {name}'s p99 TTFT is {ratio:.3f} times the best rival's, over {TTFT_BOUND}"
    if own.errors > fastest.errors:  # refusing requests would shorten the others
        yield f"{run.load}: {name} failed {own.errors} requests, and the fastest rival {fastest.errors}"


def missing_loads(runs: list[Run]) -> list[str]:
    return [load for load in LOADS if all(run.load != load for run in runs)]


def find_shortfalls(runs: list[Run]) -> Iterator[str]:
    for run in runs:
        for name in CANDIDATES:
            yield from find_load_shortfalls(run, name)
    if missing_loads(runs):  # on some loads, no router can lead
        return
    for (name, rival), ratio in overall_ratios(runs).items():
        if ratio > (bound := OVERALL_BOUNDS[rival]):
            yield f"the geometric mean of {name}'s durations is {ratio:.3f} times {rival}'s, over {bound}"


def find_gaps(runs: list[Run]) -> Iterator[str]:
    """Yields what the runs cannot show."""
    if loads := missing_loads(runs):
        yield f"the geometric mean, because these loads were left out: {', '.join(loads)}"
    for rival in OVERALL_BOUNDS:
        if loads := [run.load for run in runs if all(other != rival for _, other in pairings(run))]:
            yield f"Rhumb against {rival} on {', '.join(loads)}"
