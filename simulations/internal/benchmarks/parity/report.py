"""Turns the requests of a run into figures, a table and a verdict."""

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

REFERENCE, PREVIOUS, CANDIDATE = "nginx", "previous", "rhumb"
MIN_RATIO = 0.95

COLD_SECONDS = 20
RUN_SECONDS = 40
# A response counts toward throughput evenly over its last seconds. Otherwise a batch that ends just before or after the
# edge of a window would move the result by several percent.
SPREAD_SECONDS = 5
COLD_WINDOW = f"First {COLD_SECONDS} s"


class Window(NamedTuple):
    """A part of a run, in seconds since the load began."""

    start: float
    end: float
    run_seconds: float


def windows(run_seconds: float = RUN_SECONDS) -> dict[str, Window]:
    return {COLD_WINDOW: Window(0, COLD_SECONDS, run_seconds), "Steady": Window(COLD_SECONDS, run_seconds, run_seconds)}


class Request(NamedTuple):
    """A finished request. Times are seconds since the load began."""

    began: float
    ended: float
    error: str = ""
    first: float = math.inf  # its first token, if the load records that
    priority: str = "normal"

    def share_within(self, start: float, end: float) -> float:
        since = max(self.began, self.ended - SPREAD_SECONDS)
        return max(0, min(end, self.ended) - max(start, since)) / (self.ended - since)


@dataclass(frozen=True)
class Figures:
    throughput: float
    failures: int
    p50: float
    p99: float


# The requests of one row, by proxy.
Runs = Mapping[str, Sequence[Request]]


def percentile(ordered: Sequence[float], share: float) -> float:
    return ordered[math.ceil(share * len(ordered)) - 1] if ordered else math.nan


def summarize(requests: Sequence[Request], window: Window) -> Figures:
    start, end, run_seconds = window
    ended = [request for request in requests if start < request.ended <= end]
    latencies = sorted(request.ended - request.began for request in ended if not request.error)
    # The run's last seconds lack the shares of requests that were still running.
    end = min(end, run_seconds - SPREAD_SECONDS)
    served = sum(request.share_within(start, end) for request in requests if not request.error)
    failures = len(ended) - len(latencies)
    return Figures(served / (end - start), failures, percentile(latencies, 0.5), percentile(latencies, 0.99))


def shortfalls(runs: Runs, min_cold_ratio: float = MIN_RATIO, run_seconds: float = RUN_SECONDS) -> Iterator[str]:
    """Yields each way in which this build is worse than NGINX."""
    for window, edges in windows(run_seconds).items():
        reference, candidate = summarize(runs[REFERENCE], edges), summarize(runs[CANDIDATE], edges)
        min_ratio = min_cold_ratio if window == COLD_WINDOW else MIN_RATIO
        if not reference.throughput:
            yield f"{window.lower()}: NGINX served nothing, so the row is broken"
        elif (share := candidate.throughput / reference.throughput) < min_ratio:
            yield f"{window.lower()}: throughput is {share:.3f} of NGINX's, below {min_ratio:.2f}"
        if candidate.failures > reference.failures:
            yield f"{window.lower()}: {candidate.failures} requests failed, against {reference.failures} with NGINX"


def ratio(value: float, reference: float) -> str:
    quotient = value / reference if reference else math.nan
    return "–" if math.isnan(quotient) else f"{quotient:.2f}"


def table(results: Mapping[str, Runs], compared: Sequence[str], run_seconds: Mapping[str, float]) -> str:
    """Returns a Markdown table of NGINX's figures, and the ratios to them of the compared proxies."""

    def cell(values: Sequence[str]) -> str:
        return values[0] + "".join(f" ({value})" for value in values[1:])

    lines = [
        f"Each ratio to NGINX, and the count of failures, is given as: {cell(compared)}.",
        "",
        "| Row | Window | NGINX, requests/s | NGINX, failures | Throughput | Failures | p50 | p99 |",
        "|---|---|---:|---:|---:|---:|---:|---:|",
    ]
    for row, runs in results.items():
        for window, edges in windows(run_seconds[row]).items():
            reference = summarize(runs[REFERENCE], edges)
            others = [summarize(runs[proxy], edges) for proxy in compared]
            cells = [
                *(f"`{row}`", window, f"{reference.throughput:.1f}", str(reference.failures)),
                cell([ratio(other.throughput, reference.throughput) for other in others]),
                cell([str(other.failures) for other in others]),
                cell([ratio(other.p50, reference.p50) for other in others]),
                cell([ratio(other.p99, reference.p99) for other in others]),
            ]
            lines.append(f"| {' | '.join(cells)} |")
    return "\n".join(lines)


@dataclass(frozen=True)
class Goal:
    """A figure by which a row is judged in place of its throughput."""

    name: str
    measure: Callable[[Sequence[Request]], float]
    target: str
    holds: Callable[[float, float], bool]  # given this build's figure and NGINX's

    def is_met(self, runs: Runs) -> bool:
        return self.holds(self.measure(runs[CANDIDATE]), self.measure(runs[REFERENCE]))


def goal_table(results: Sequence[tuple[str, Goal, Runs]], proxies: Sequence[str]) -> str:
    lines = [f"| Row | Figure | Target | {' | '.join(proxies)} |", "|---|---|---|" + "---:|" * len(proxies)]
    for row, goal, runs in results:
        figures = " | ".join(f"{goal.measure(runs[proxy]):.0f}" for proxy in proxies)
        lines.append(f"| `{row}` | {goal.name} | {goal.target} | {figures} |")
    return "\n".join(lines)
