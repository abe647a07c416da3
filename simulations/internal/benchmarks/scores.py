"""Summarizes the routing benchmark's samples as a Markdown table."""

import math
import statistics
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain

from benchmarks.chats import Sample

Rounds = Sequence[Sequence[Sample]]


def hit_percent(samples: Sequence[Sample]) -> float:
    return 100 * sum(sample.cached_tokens for sample in samples) / sum(sample.prompt_tokens for sample in samples)


def ttft_ms(quantile: float, samples: Sequence[Sample]) -> float:
    """Returns a quantile of the time to first token, by nearest rank."""
    return 1000 * sorted(sample.seconds for sample in samples)[math.ceil(quantile * len(samples)) - 1]


@dataclass(frozen=True)
class Measure:
    title: str
    digits: int
    of: Callable[[Sequence[Sample]], float]
    higher_is_better: bool = False

    def overall(self, rounds: Rounds) -> float:
        return self.of(list(chain.from_iterable(rounds)))

    def best(self, results: Mapping[str, Rounds], names: Sequence[str]) -> str:
        ranked = sorted(names, key=lambda name: self.overall(results[name]), reverse=self.higher_is_better)
        return ranked[0]

    def ratio(self, rounds: Rounds, baseline: Rounds) -> str:
        """Formats the median and range of the ratios between rounds that had the same requests."""
        ratios = [self.of(ours) / self.of(theirs) for ours, theirs in zip(rounds, baseline, strict=True)]
        return f"{statistics.median(ratios):.2f} ({min(ratios):.2f}–{max(ratios):.2f})"


MEASURES = (
    Measure("Cache hits, %", 1, hit_percent, higher_is_better=True),
    Measure("TTFT p50, ms", 0, lambda samples: ttft_ms(0.5, samples)),
    Measure("TTFT p99, ms", 0, lambda samples: ttft_ms(0.99, samples)),
)


def table(results: Mapping[str, Rounds], peers: Sequence[str]) -> str:
    """Returns each measure over all rounds and, if a peer ran, its ratio to the peer that is best at it."""
    columns = [["Router", *results]]
    for measure in MEASURES:
        values = [f"{measure.overall(rounds):.{measure.digits}f}" for rounds in results.values()]
        columns.append([measure.title, *values])
        if peers:
            best = measure.best(results, peers)
            ratios = ["1" if name == best else measure.ratio(rounds, results[best]) for name, rounds in results.items()]
            columns.append(["Ratio", *ratios])
    rows = ["| " + " | ".join(row) + " |" for row in zip(*columns, strict=True)]
    rows.insert(1, "|---" * len(columns) + "|")
    return "\n".join(rows)
