"""Reduces the requests of a race to figures, and stores them."""

import json
from dataclasses import asdict, dataclass, field
from pathlib import Path
from statistics import mean, median
from typing import NamedTuple, Self

from benchmarks.routing.results import Request, percentile
from harness.fleet import Failure

FLEET = "fleet"
PREVIOUS = "previous"
FULL = "full"
GEO = "geo"
SMG = "smg"
SERVE = "serve"

FAILURE_SECONDS = 30  # what a failed request costs its class, on top of its duration


class Users(NamedTuple):
    """One router's results for a class of users: those of one kind in one region."""

    requests: int
    errors: int
    duration: float
    duration_p95: float
    ttft_p95: float
    away: float


@dataclass(frozen=True)
class Figures:
    """One router's results. An unfinished request counts with its wait so far."""

    duration: float
    ttft_p50: float
    ttft_p99: float
    hit_rate: float
    away: float  # the share of requests that were served outside their client's region
    moved: float  # the share of turns that were served outside the previous turn's region
    requests: int
    errors: int
    unfinished: int
    classes: dict[str, Users] = field(default_factory=dict)


def share_moved(requests: list[Request], warm_up: float) -> float:
    last_regions: dict[str, str] = {}
    moves = []
    for request in sorted(requests, key=lambda request: request["due"]):
        conversation = request["conversation"]
        if not conversation or not request["region"]:
            continue
        if conversation in last_regions and request["due"] >= warm_up:
            moves.append(request["region"] != last_regions[conversation])
        last_regions[conversation] = request["region"]
    return mean(moves) if moves else 0


def count_errors(requests: list[Request]) -> int:
    """Includes the warm-up, because a loss interrupts the streams that began in it."""
    return sum(bool(request["error"]) for request in requests)


def summarize_users(requests: list[Request]) -> Users:
    durations = [request["duration"] + FAILURE_SECONDS * bool(request["error"]) for request in requests]
    return Users(
        requests=len(requests),
        errors=count_errors(requests),
        duration=mean(durations),
        duration_p95=percentile(durations, 95),
        ttft_p95=percentile([request["ttft"] for request in requests], 95),
        away=mean(request["region"] not in ("", request["home"]) for request in requests),
    )


def summarize_classes(requests: list[Request]) -> dict[str, Users]:
    classes: dict[str, list[Request]] = {}
    for request in requests:
        classes.setdefault(f"{request['kind']} in {request['home']}", []).append(request)
    return {name: summarize_users(own) for name, own in sorted(classes.items())}


def summarize(lane: str, requests: list[Request], warm_up: float) -> Figures:
    measured = [request for request in requests if request["due"] >= warm_up]
    served = [request for request in measured if not request["error"]]
    finished = [request for request in served if not request["unfinished"]]
    if not finished:
        raise Failure(f"{lane} finished none of {len(measured)} requests")
    prompt_tokens = sum(request["prompt_tokens"] for request in finished)
    return Figures(
        duration=mean(request["duration"] for request in served),
        ttft_p50=median(request["ttft"] for request in served),
        ttft_p99=percentile([request["ttft"] for request in served], 99),
        hit_rate=sum(request["cached_tokens"] for request in finished) / prompt_tokens,
        away=mean(request["region"] != request["home"] for request in finished),
        moved=share_moved(requests, warm_up),
        requests=len(measured),
        errors=count_errors(requests),
        unfinished=len(served) - len(finished),
        classes=summarize_classes(measured),
    )


@dataclass(frozen=True)
class Run:
    situation: str
    load: str
    seed: int
    routers: dict[str, Figures]
    conditions: str = ""
    cpu_busy: float = 0
    late_p99: float = 0  # how late the clients sent their requests
    missing_tokens: int = 0  # requests that vllm-router routed by load alone

    @property
    def name(self) -> str:
        return "-".join([self.situation, self.load, str(self.seed), *self.conditions.split()])

    def save(self, folder: Path) -> None:
        (folder / f"{self.name}.json").write_text(json.dumps(asdict(self), indent=2))

    @classmethod
    def read(cls, path: Path) -> Self:
        fields = json.loads(path.read_text())
        for figures in fields["routers"].values():
            figures["classes"] = {name: Users(*users) for name, users in figures.get("classes", {}).items()}
        fields["routers"] = {name: Figures(**figures) for name, figures in fields["routers"].items()}
        return cls(**fields)
