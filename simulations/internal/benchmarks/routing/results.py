"""Reduces the requests of a race to figures, and stores them."""

import json
from collections.abc import Iterable
from dataclasses import asdict, dataclass
from pathlib import Path
from statistics import geometric_mean, mean, median
from typing import Any, Self

from benchmarks.intervals import Ratio, paired
from harness.fleet import Failure

WARM_UP_SHARE = 0.25

# One result of the command racereplay. Its times are real seconds.
Request = dict[str, Any]


def percentile(values: list[float], percent: int) -> float:
    return sorted(values)[len(values) * percent // 100]


@dataclass(frozen=True)
class Figures:
    """One router's results, in the engine's time. An unfinished request counts with its wait so far."""

    hit_rate: float
    duration: float
    ttft_p50: float
    ttft_p90: float
    ttft_p99: float
    requests: int
    errors: int
    unfinished: int


def summarize(router: str, requests: list[Request], seconds: float, speed: float) -> Figures:
    measured = [request for request in requests if request["due"] * speed >= WARM_UP_SHARE * seconds]
    served = [request for request in measured if not request["error"]]
    prompt_tokens = sum(request["prompt_tokens"] for request in served)
    if not prompt_tokens:
        raise Failure(f"{router} finished none of {len(measured)} requests")
    ttfts = [speed * request["ttft"] for request in served]
    return Figures(
        hit_rate=sum(request["cached_tokens"] for request in served) / prompt_tokens,
        duration=speed * mean(request["duration"] for request in served),
        ttft_p50=median(ttfts),
        ttft_p90=percentile(ttfts, 90),
        ttft_p99=percentile(ttfts, 99),
        requests=len(measured),
        errors=len(measured) - len(served),
        unfinished=sum(request["unfinished"] for request in served),
    )


@dataclass(frozen=True)
class Run:
    """The race on one load and seed."""

    load: str
    seed: int
    pods: int
    seconds: float
    speed: float
    routers: dict[str, Figures]
    load_average: float
    cpu_busy: float  # the share of the machine's CPU time, whoever used it
    cores: dict[str, float]  # used by each process
    late_p99: float  # how late the client sent its requests, in the engine's time
    missing_tokens: int

    @property
    def name(self) -> str:
        return f"{self.load}-{self.seed}"

    @property
    def settings(self) -> str:
        return f"{self.pods} simulated pods, {self.seconds:g} s at speed {self.speed:g}"

    def save(self, folder: Path) -> None:
        (folder / f"{self.name}.json").write_text(json.dumps(asdict(self), indent=2))

    @classmethod
    def read(cls, path: Path) -> Self:
        fields = json.loads(path.read_text())
        fields["routers"] = {name: Figures(**figures) for name, figures in fields["routers"].items()}
        return cls(**fields)


@dataclass(frozen=True)
class Series:
    """The runs of one load, in the order of their seeds."""

    load: str
    runs: list[Run]

    @property
    def routers(self) -> list[str]:
        return list(dict.fromkeys(name for run in self.runs for name in run.routers))

    def values(self, router: str, figure: str) -> list[float]:
        return [getattr(run.routers[router], figure) for run in self.runs if router in run.routers]

    def mean(self, router: str, figure: str) -> float:
        return geometric_mean(self.values(router, figure))

    def pairs(self, router: str, rival: str, figure: str) -> list[tuple[float, float]]:
        """Returns the figures of two routers in the runs that have both."""
        return [
            (getattr(run.routers[router], figure), getattr(run.routers[rival], figure))
            for run in self.runs
            if router in run.routers and rival in run.routers
        ]

    def ratios(self, router: str, rivals: Iterable[str], figure: str) -> dict[str, Ratio]:
        """Returns the ratio to each of the rivals that ran beside the router."""
        return {rival: paired(pairs) for rival in rivals if (pairs := self.pairs(router, rival, figure))}
