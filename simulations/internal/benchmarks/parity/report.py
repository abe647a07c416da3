"""Turns the requests of several rounds into figures, a table and a verdict."""

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from statistics import fmean
from typing import NamedTuple

from benchmarks.intervals import LEGEND, Ratio, paired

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


# The requests of one row in one round, by proxy.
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


def summarize_rounds(rounds: Sequence[Runs], proxy: str, window: Window) -> list[Figures]:
    return [summarize(runs[proxy], window) for runs in rounds]


def ratio(own: Sequence[Figures], reference: Sequence[Figures], figure: str) -> Ratio:
    return paired((getattr(a, figure), getattr(b, figure)) for a, b in zip(own, reference, strict=True))


def count_failures(rounds: Sequence[Figures]) -> int:
    return sum(figures.failures for figures in rounds)


def shortfalls(
    rounds: Sequence[Runs], min_cold_ratio: float = MIN_RATIO, run_seconds: float = RUN_SECONDS
) -> Iterator[str]:
    """Yields each way in which this build is worse than NGINX over all rounds."""
    for window, edges in windows(run_seconds).items():
        reference, candidate = (summarize_rounds(rounds, proxy, edges) for proxy in (REFERENCE, CANDIDATE))
        min_ratio = min_cold_ratio if window == COLD_WINDOW else MIN_RATIO
        if not all(figures.throughput for figures in reference):
            yield f"{window.lower()}: NGINX served nothing, so the row is broken"
        elif (share := ratio(candidate, reference, "throughput")).mean < min_ratio:
            yield f"{window.lower()}: throughput is {share:.3f} of NGINX's, below {min_ratio:.2f}"
        if (ours := count_failures(candidate)) > (theirs := count_failures(reference)):
            yield f"{window.lower()}: {ours} requests failed, against {theirs} with NGINX"


def table(results: Mapping[str, Sequence[Runs]], compared: Sequence[str], run_seconds: Mapping[str, float]) -> str:
    """Returns a Markdown table of NGINX's figures, and the ratios to them of the compared proxies."""
    lines = [
        f"Throughput, p50 and p99 are ratios to NGINX, and failures are totals. {LEGEND}",
        "",
        "| Row | Window | Proxy | NGINX, requests/s | NGINX, failures | Throughput | Failures | p50 | p99 |",
        "|---|---|---|---:|---:|---:|---:|---:|---:|",
    ]
    for row, rounds in results.items():
        for window, edges in windows(run_seconds[row]).items():
            reference = summarize_rounds(rounds, REFERENCE, edges)
            throughput = fmean(figures.throughput for figures in reference)
            for proxy in compared:
                own = summarize_rounds(rounds, proxy, edges)
                cells = [
                    *(f"`{row}`", window, proxy, f"{throughput:.1f}", count_failures(reference)),
                    *(ratio(own, reference, "throughput"), count_failures(own)),
                    *(ratio(own, reference, "p50"), ratio(own, reference, "p99")),
                ]
                lines.append(f"| {' | '.join(map(str, cells))} |")
    return "\n".join(lines)


@dataclass(frozen=True)
class Goal:
    """A figure by which a row is judged in place of its throughput."""

    name: str
    measure: Callable[[Sequence[Request]], float]
    target: str
    holds: Callable[[float, float], bool]  # given this build's mean over the rounds and NGINX's

    def mean(self, rounds: Sequence[Runs], proxy: str) -> float:
        return fmean(self.measure(runs[proxy]) for runs in rounds)

    def is_met(self, rounds: Sequence[Runs]) -> bool:
        return self.holds(self.mean(rounds, CANDIDATE), self.mean(rounds, REFERENCE))

    def cell(self, rounds: Sequence[Runs], proxy: str) -> str:
        mean = f"{self.mean(rounds, proxy):.1f}"
        share = paired((self.measure(runs[proxy]), self.measure(runs[REFERENCE])) for runs in rounds)
        return mean if proxy == REFERENCE or math.isnan(share.mean) else f"{mean}: {share}"


def goal_table(results: Sequence[tuple[str, Goal, Sequence[Runs]]], proxies: Sequence[str]) -> str:
    lines = [
        "Figures are means over the rounds. After a colon is the ratio to NGINX.",
        "",
        f"| Row | Figure | Target | {' | '.join(proxies)} |",
        "|---|---|---|" + "---:|" * len(proxies),
    ]
    for row, goal, rounds in results:
        figures = " | ".join(goal.cell(rounds, proxy) for proxy in proxies)
        lines.append(f"| `{row}` | {goal.name} | {goal.target} | {figures} |")
    return "\n".join(lines)
