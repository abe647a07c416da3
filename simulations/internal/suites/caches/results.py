"""Summarizes the requests of a row. Times are in the engine's seconds since the start of the load."""

import itertools
import math
from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass

LONG_TOKENS = 32_000  # from which Rhumb places a conversation by room
SAMPLE_SECONDS = 10


@dataclass
class Record:
    """A turn or a chat, with all of its attempts."""

    sent: float
    prompt: int
    user: str = ""  # empty for a chat
    conversation: str = ""
    shared: int = 0  # tokens that repeat an earlier turn
    first_token: float = math.inf
    ended: float = math.inf
    cached: int = 0
    region: str = ""
    request_id: str = ""  # as in the gateways' logs
    errors: tuple[str, ...] = ()


def percentile(values: list[float], share: float) -> float:
    return sorted(values)[math.ceil(share * len(values)) - 1] if values else math.inf


class Window:
    """The measured part of a run."""

    def __init__(self, records: list[Record], start: int, end: int) -> None:
        self.start = start
        self.end = end
        self.turns = [record for record in records if record.user and record.sent < end]
        self.chats = [record for record in records if not record.user and record.sent < end]
        self.completed = [turn for turn in self.turns if start <= turn.ended < end]

    def rate(self, without_region: str | None = None) -> float:
        return sum(turn.region != without_region for turn in self.completed) / (self.end - self.start)

    def hit_rate(self) -> float:
        return sum(turn.cached for turn in self.completed) / max(1, sum(turn.prompt for turn in self.completed))

    def wait(self, records: list[Record], share: float) -> float:
        """Returns a percentile of the times to first token. A request without one counts with its wait so far."""
        waited = [record for record in records if record.first_token >= self.start]
        return percentile([min(record.first_token, self.end) - record.sent for record in waited], share)

    def context_tokens(self) -> float:
        """Returns the mean over time of the sum of each user's latest prompt."""
        times = range(self.start, self.end, SAMPLE_SECONDS)
        latest = [{turn.user: turn.prompt for turn in self.turns if turn.sent <= now} for now in times]
        return sum(sum(prompts.values()) for prompts in latest) / len(times)

    def failed_attempts(self) -> int:
        return sum(len(record.errors) for record in self.turns + self.chats if record.ended >= self.start)

    def cells(self, cache_tokens: int) -> dict[str, str]:
        return {
            "Contexts ÷ caches": f"{self.context_tokens() / cache_tokens:.2f}",
            "Turns a second": f"{self.rate():.2f}",
            "Cache hits": f"{self.hit_rate():.0%}",
            "Turns' wait: p50, p99, worst": ", ".join(f"{self.wait(self.turns, p):.1f} s" for p in (0.5, 0.99, 1)),
            "Chats' wait: p50": f"{self.wait(self.chats, 0.5):.1f} s",
            "Failed attempts": str(self.failed_attempts()),
        }


def count_moves(records: list[Record]) -> list[int]:
    """Returns how often each conversation changed its region between long turns."""
    regions = defaultdict(list)
    for record in records:
        if record.region and record.prompt >= LONG_TOKENS:
            regions[record.conversation].append(record.region)
    return [sum(last != region for last, region in itertools.pairwise(path)) for path in regions.values()]


def print_table(rows: Mapping[str, dict[str, str]]) -> None:
    columns = ["Row", *next(iter(rows.values()))]
    print(f"\n| {' | '.join(columns)} |\n{'|---' * len(columns)}|")
    for name, cells in rows.items():
        print(f"| {' | '.join([name, *cells.values()])} |")
    print(flush=True)
