"""A model of vLLM's scheduler, whose running requests and LRU prefix cache share one memory.

A request reserves its whole length when it starts, so none is preempted. Replies are not cached.
"""

import asyncio
import itertools
import math
import time
from collections import Counter, OrderedDict
from dataclasses import dataclass, field

from benchmarks.parity.vllm_standin import Generation
from plaincpu.pace import Pace
from suites.caches.engine import BLOCK_TOKENS, BLOCKS, CHUNK_TOKENS, SEQUENCES

TOKENS_PER_EVENT = 4


@dataclass(frozen=True)
class Size:
    blocks: int
    sequences: int


DEFAULT_SIZE = Size(BLOCKS, SEQUENCES)


@dataclass(eq=False)
class Request(Generation):
    blocks: list[int] = field(default_factory=list)  # hashes of the prompt up to the end of each full block
    cached: int = 0
    labels: dict[str, str] = field(default_factory=dict)  # added to the usage

    @property
    def private_blocks(self) -> int:
        return math.ceil((self.prompt + self.limit) / BLOCK_TOKENS) - len(self.blocks)

    def usage(self, generated: int) -> dict[str, object]:
        return super().usage(generated) | self.labels | {"prompt_tokens_details": {"cached_tokens": self.cached}}


class Memory:
    def __init__(self, blocks: int) -> None:
        self.blocks = blocks
        self.users: Counter[int] = Counter()  # running requests, by block
        self.idle: OrderedDict[int, None] = OrderedDict()  # in the order of eviction
        self.private = 0

    @property
    def free(self) -> int:
        return self.blocks - len(self.users) - self.private

    def holds(self, block: int) -> bool:
        return block in self.users or block in self.idle

    def fits(self, request: Request) -> bool:
        return request.private_blocks + sum(block not in self.users for block in request.blocks) <= self.free

    def reserve(self, request: Request) -> int:
        """Returns how many tokens of the prompt were cached."""
        hits = len(list(itertools.takewhile(self.holds, request.blocks)))
        self.users.update(request.blocks)
        self.private += request.private_blocks
        for block in request.blocks:
            self.idle.pop(block, None)
        while len(self.idle) > self.free:
            self.idle.popitem(last=False)
        return min(hits * BLOCK_TOKENS, request.prompt - 1)

    def release(self, request: Request) -> None:
        self.private -= request.private_blocks
        for index, block in reversed(list(enumerate(request.blocks))):  # a prompt's end is evicted first
            self.users[block] -= 1
            if not self.users[block]:
                del self.users[block]
                if index < request.prefilled // BLOCK_TOKENS:
                    self.idle[block] = None


class Scheduler:
    def __init__(self, size: Size = DEFAULT_SIZE) -> None:
        self.size = size
        self.memory = Memory(size.blocks)
        self.waiting: list[Request] = []
        self.running: list[Request] = []
        self.slowdown = 1
        self.arrived = asyncio.Event()
        self.totals = dict.fromkeys(("generation_tokens", "prefix_cache_queries", "prefix_cache_hits"), 0)

    def add(self, request: Request) -> None:
        self.waiting.append(request)
        self.arrived.set()

    def remove(self, request: Request) -> None:
        if request in self.waiting:
            self.waiting.remove(request)
        if request in self.running:
            self.running.remove(request)
            self.memory.release(request)

    def admit(self) -> bool:
        """Starts the first waiting request, if it can."""
        if not self.waiting or len(self.running) == self.size.sequences or not self.memory.fits(self.waiting[0]):
            return False
        request = self.waiting.pop(0)
        request.prefilled = request.cached = self.memory.reserve(request)
        self.totals["prefix_cache_queries"] += request.prompt
        self.totals["prefix_cache_hits"] += request.cached
        self.running.append(request)
        return True

    def schedule(self) -> dict[Request, range]:
        """Returns the positions of the tokens that the next step computes."""
        spans: dict[Request, range] = {}
        budget = CHUNK_TOKENS
        while budget:
            if len(spans) == len(self.running) and not self.admit():
                break
            request = self.running[len(spans)]
            start = request.prefilled + request.generated
            spans[request] = range(start, start + min(budget, max(1, request.prompt - start)))
            budget -= len(spans[request])
        return spans

    def advance(self, request: Request, span: range) -> None:
        request.prefilled = min(request.prompt, span.stop)
        if request.prefilled < request.prompt:
            return
        request.generated += 1
        self.totals["generation_tokens"] += 1
        finished = request.generated == request.limit
        if finished or request.generated % TOKENS_PER_EVENT == 1:
            request.progress.put_nowait(request.generated)
        if finished:
            self.remove(request)

    async def run(self, pace: Pace) -> None:
        """Runs steps on a schedule, so that a busy machine does not change the capacity."""
        while await self.arrived.wait():
            clock = time.monotonic()
            while spans := self.schedule():
                clock += self.slowdown * pace.seconds(spans.values())
                await asyncio.sleep(clock - time.monotonic())
                for request, span in spans.items():
                    self.advance(request, span)
            self.arrived.clear()
