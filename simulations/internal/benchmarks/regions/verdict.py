"""Judges the fleet over the seeds of each situation and load. Ratios count with their geometric mean."""

import math
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from statistics import fmean

from benchmarks.intervals import Ratio, overall, paired
from benchmarks.regions.loads import LOADS
from benchmarks.regions.results import FLEET, FULL, GEO, PREVIOUS, SERVE, SMG, Run
from benchmarks.regions.situations import LOSS, SITUATIONS

SEEDS = 3
MAX_DURATION_RATIO = 1.10
MIXED_SITUATIONS = ("even", "skew", "drain", "overload")
MAX_MIXED_SERVE_RATIO = 1.03  # except in an overload
MAX_MIXED_TTFT_RATIO = 0.5  # of the p99 to SMG's, over the mixed situations
MAX_OVERALL_RATIOS = {"duration": 0.97, "ttft_p99": 1.0}  # to SMG
MAX_PREVIOUS_RATIO = 1.03
MAX_CLASS_RATIO = 1.15
MIN_CLASS_REQUESTS = 200
MAX_EVEN_AWAY = 0.05
MAX_EVEN_TTFT_RATIO = 1.05
MAX_MOVED = 0.06
CHANCE_DEVIATIONS = 2
MAX_CPU_BUSY = 0.85
MAX_LATE_SECONDS = 0.1
MAX_UNTOKENIZED = 0.01


@dataclass(frozen=True)
class Bound:
    subject: str
    value: Ratio | float
    limit: float

    @property
    def is_exceeded(self) -> bool:
        return (self.value.mean if isinstance(self.value, Ratio) else self.value) > self.limit


@dataclass(frozen=True)
class Case:
    """The runs of one situation and load, under the same conditions, in the order of their seeds."""

    situation: str
    load: str
    conditions: str
    runs: list[Run]

    @property
    def name(self) -> str:
        return f"{self.situation}, {self.load} {self.conditions}".strip()

    @property
    def is_mixed(self) -> bool:
        return self.load == "mixed" and self.situation in MIXED_SITUATIONS and not self.conditions

    def shared_with(self, router: str) -> list[Run]:
        return [run for run in self.runs if router in run.routers]

    def mean(self, figure: str) -> float:
        return fmean(getattr(run.routers[FLEET], figure) for run in self.runs)

    def ratio(self, figure: str, router: str) -> Ratio:
        return compare(figure, [(run.routers[FLEET], run.routers[router]) for run in self.shared_with(router)])

    def bound_errors(self, router: str) -> Bound:
        """Allows for chance in the difference of two Poisson counts."""
        own = sum(run.routers[FLEET].errors for run in self.shared_with(router))
        other = sum(run.routers[router].errors for run in self.shared_with(router))
        return Bound(f"errors against {router}", own, other + CHANCE_DEVIATIONS * math.sqrt(own + other))


def compare(figure: str, pairs: Iterable[tuple[object, object]]) -> Ratio:
    return paired((getattr(own, figure), getattr(other, figure)) for own, other in pairs)


def overall_ratio(cases: list[Case], figure: str, router: str) -> Ratio | None:
    """Returns the ratio over the cases that have the router, and no special conditions."""
    ratios = [case.ratio(figure, router) for case in cases if case.shared_with(router) and not case.conditions]
    return overall(ratios) if ratios else None


def group(runs: list[Run]) -> list[Case]:
    groups: dict[tuple[str, str, str], list[Run]] = {}
    for run in sorted(runs, key=lambda run: run.seed):
        if FLEET in run.routers:
            groups.setdefault((run.situation, run.load, run.conditions), []).append(run)
    return [Case(*key, own) for key, own in groups.items()]


def list_class_bounds(case: Case) -> Iterator[Bound]:
    """Compares each class of users with the slower of full and serve, because helping another region has a cost."""
    runs = case.shared_with(FULL)
    yardsticks = [router for router in (FULL, SERVE) if all(router in run.routers for run in runs)]
    for name in sorted({name for run in runs for name in run.routers[FLEET].classes}):
        seeds = [{router: figures.classes.get(name) for router, figures in run.routers.items()} for run in runs]
        if sum(users.requests for seed in seeds if (users := seed[FLEET])) < MIN_CLASS_REQUESTS:
            continue
        pairs = [[(seed[FLEET], seed[other]) for seed in seeds if seed[FLEET] and seed[other]] for other in yardsticks]
        for figure in ("duration", "duration_p95"):
            ratio = min((compare(figure, own) for own in pairs if own), key=lambda ratio: ratio.mean)
            yield Bound(f"{figure} of {name} against full", ratio, MAX_CLASS_RATIO)


def list_bounds(case: Case) -> Iterator[Bound]:
    yield from list_class_bounds(case)
    if case.conditions:
        return
    fault = SITUATIONS[case.situation].fault
    for rival in filter(case.shared_with, (SMG, SERVE)):
        is_strict = case.is_mixed and rival == SERVE and case.situation != "overload"
        limit = MAX_MIXED_SERVE_RATIO if is_strict else MAX_DURATION_RATIO
        yield Bound(f"duration against {rival}", case.ratio("duration", rival), limit)
        if fault != LOSS:  # failed requests have no duration, so they could hide a shortfall
            yield case.bound_errors(rival)
    if case.is_mixed and case.shared_with(SMG):
        yield Bound("ttft_p99 against smg", case.ratio("ttft_p99", SMG), 1)
    if not fault:
        yield Bound("share of turns that moved", case.mean("moved"), MAX_MOVED)
    stays_home = case.situation == "even" and not case.is_mixed  # short of room, questions go to their document
    if stays_home:
        yield Bound("share of requests served away", case.mean("away"), MAX_EVEN_AWAY)
    if not case.shared_with(PREVIOUS):
        return
    if stays_home:
        yield Bound("ttft_p50 against previous", case.ratio("ttft_p50", PREVIOUS), MAX_EVEN_TTFT_RATIO)
    if case.situation == "overload":
        yield Bound("ttft_p99 against previous", case.ratio("ttft_p99", PREVIOUS), 1)
    if fault == LOSS:
        yield case.bound_errors(PREVIOUS)


def is_complete(cases: list[Case]) -> bool:
    clean = [case for case in cases if case.shared_with(SMG) and not case.conditions]
    return len(clean) == len(SITUATIONS) * len(LOADS)


def list_overall_bounds(cases: list[Case]) -> Iterator[Bound]:
    if ratio := overall_ratio(cases, "duration", PREVIOUS):
        yield Bound("duration against previous", ratio, MAX_PREVIOUS_RATIO)
    for figure, limit in MAX_OVERALL_RATIOS.items():
        if ratio := overall_ratio(cases, figure, SMG):
            yield Bound(f"{figure} against smg", ratio, limit)


def find_shortfalls(runs: list[Run]) -> Iterator[str]:
    cases = group(runs)
    scopes = {case.name: list_bounds(case) for case in cases}
    if is_complete(cases):
        scopes["overall"] = list_overall_bounds(cases)
    ratios = [case.ratio("ttft_p99", SMG) for case in cases if case.is_mixed and case.shared_with(SMG)]
    if len(ratios) == len(MIXED_SITUATIONS):
        scopes["mixed"] = iter([Bound("ttft_p99 against smg", overall(ratios), MAX_MIXED_TTFT_RATIO)])
    for scope, bounds in scopes.items():
        for bound in bounds:
            if bound.is_exceeded:
                yield f"{scope}: {bound.subject}: {bound.value:.3f}, want at most {bound.limit:.2f}"


def find_gaps(runs: list[Run]) -> Iterator[str]:
    cases = group(runs)
    if not is_complete(cases):
        yield "the overall bounds, which need the fleet and smg in every situation and load"
        for bound in list_overall_bounds(cases):
            yield f"overall {bound.subject}, which is {bound.value:.3f} in these runs"
    for router in (SMG, SERVE, PREVIOUS):
        if any(len(case.shared_with(router)) < SEEDS for case in cases):
            yield f"the averages of {SEEDS} seeds against {router}"


def find_unfairness(run: Run) -> Iterator[str]:
    if run.cpu_busy > MAX_CPU_BUSY:
        yield f"{run.name}: the CPUs were {run.cpu_busy:.0%} busy"
    if run.late_p99 > MAX_LATE_SECONDS:
        yield f"{run.name}: requests were sent {run.late_p99:.2f} s late at p99"
    if GEO in run.routers and run.missing_tokens > MAX_UNTOKENIZED * run.routers[GEO].requests:
        yield f"{run.name}: vllm-router routed {run.missing_tokens} requests without their tokens"
