"""Reduces the requests of a race to figures, and stores them."""

import json
from dataclasses import asdict, dataclass
from pathlib import Path
from statistics import mean
from typing import Any, Self

from harness.fleet import Failure

WARM_UP_SHARE = 0.25

# One result of the command racereplay. Its times are real seconds.
Request = dict[str, Any]


def p99(values: list[float]) -> float:
    return sorted(values)[len(values) * 99 // 100]


@dataclass(frozen=True)
class Figures:
    """One router's results, in the engine's time. An unfinished request counts with its wait so far."""

    hit_rate: float
    duration: float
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
    return Figures(
        hit_rate=sum(request["cached_tokens"] for request in served) / prompt_tokens,
        duration=speed * mean(request["duration"] for request in served),
        ttft_p99=speed * p99([request["ttft"] for request in served]),
        requests=len(measured),
        errors=len(measured) - len(served),
        unfinished=sum(request["unfinished"] for request in served),
    )


@dataclass(frozen=True)
class Run:
    """The race on one load."""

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

    def save(self, path: Path) -> None:
        path.write_text(json.dumps(asdict(self), indent=2))

    @classmethod
    def read(cls, path: Path) -> Self:
        fields = json.loads(path.read_text())
        fields["routers"] = {name: Figures(**figures) for name, figures in fields["routers"].items()}
        return cls(**fields)
