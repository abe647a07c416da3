"""Loads that exceed the pods' capacity, and the figures by which they are judged."""

import asyncio
import contextlib
import random
from collections.abc import Sequence
from typing import Any

import aiohttp

from benchmarks.parity import vllm_standin
from benchmarks.parity.loads import Target, expect_tokens, http_session
from benchmarks.parity.report import COLD_SECONDS, RUN_SECONDS, SPREAD_SECONDS, Request
from harness.fleet import Failure

PODS, POD_SLOTS = 2, 32
SLOTS = PODS * POD_SLOTS
CHAT_TOKENS = range(70, 131)
FULL_STEP_SECONDS = vllm_standin.STEP_SECONDS + POD_SLOTS * vllm_standin.SECONDS_PER_SEQUENCE
CHATS_PER_SECOND = SLOTS / (FULL_STEP_SECONDS * sum(CHAT_TOKENS) / len(CHAT_TOKENS))  # the pods' capacity
PROMPT_SECONDS = 2  # a first token within this time is prompt
STEADY_FROM, STEADY_UNTIL = COLD_SECONDS, RUN_SECONDS - SPREAD_SECONDS


class Caller:
    """Sends chats without retries, and records each, even one that is still open when the run ends."""

    def __init__(self, target: Target, session: Any) -> None:
        self.target = target
        self.session = session
        self.requests: list[Request] = []

    async def chat(self, tokens: int, stream: bool, timeout: float = 600, priority: str = "normal") -> None:
        target = self.target
        messages = [{"role": "user", "content": "Hello"}]
        record = Request(target.elapsed(), 0, priority=priority)
        try:
            async with self.session.post(
                f"http://{target.http}/v1/chat/completions",
                json={"model": target.model, "messages": messages, "max_tokens": tokens, "stream": stream},
                headers={"Rhumb-Priority": priority},
                timeout=aiohttp.ClientTimeout(sock_read=timeout),
            ) as response:
                received = 0
                async for chunk in response.content.iter_any():
                    received += chunk.count(b"~")
                    if received:
                        record = record._replace(first=min(record.first, target.elapsed()))
                expect_tokens(received, tokens)
        except (Failure, aiohttp.ClientError, OSError) as error:
            record = record._replace(error=str(error) or repr(error))
        finally:
            self.requests.append(record._replace(ended=target.elapsed()))


async def job(target: Target, calls: int, workers: int, tokens: range, timeout: float) -> list[Request]:
    """Has workers make a fixed number of calls. They start over 4 s, so that most meet pods known to be full."""
    lengths = iter(random.Random(1).choices(tokens, k=calls))

    async def work() -> None:
        for length in lengths:
            await caller.chat(length, stream=False, timeout=timeout)

    await target.sleep_until(0)
    async with http_session() as session, asyncio.TaskGroup() as group:
        caller = Caller(target, session)
        for number in range(workers):
            group.create_task(work())
            if number % 10 == 0:  # also on a busy machine, each connection sends its request before many more open
                await asyncio.sleep(4 * 10 / workers)
    return caller.requests


async def users(target: Target, share: float, low_workers: int = 0) -> list[Request]:
    """Streams chats that arrive at random, at a share of the capacity, beside an endless job of low priority."""
    draws, low_draws = random.Random(1), random.Random(2)

    async def work() -> None:
        while True:
            await caller.chat(low_draws.choice(CHAT_TOKENS), stream=True, priority="low")

    await target.sleep_until(0)
    async with http_session() as session:
        caller = Caller(target, session)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(RUN_SECONDS), asyncio.TaskGroup() as group:
                for _ in range(low_workers):
                    group.create_task(work())
                due = 0.0
                while True:
                    due += draws.expovariate(share * CHATS_PER_SECOND)
                    await target.sleep_until(due)
                    group.create_task(caller.chat(draws.choice(CHAT_TOKENS), stream=True))
    return caller.requests


def failures(requests: Sequence[Request]) -> float:
    return sum(bool(request.error) for request in requests)


def duration(requests: Sequence[Request]) -> float:
    return max(request.ended for request in requests)


def promptness(requests: Sequence[Request]) -> list[bool]:
    """Returns whether each user's request in the steady state was served promptly."""
    return [
        request.first - request.began <= PROMPT_SECONDS and not request.error
        for request in requests
        if request.priority != "low" and STEADY_FROM <= request.began < STEADY_UNTIL
    ]


def prompt_percent_of_users(requests: Sequence[Request]) -> float:
    prompt = promptness(requests)
    return 100 * sum(prompt) / len(prompt)


def prompt_percent_of_capacity(requests: Sequence[Request]) -> float:
    return 100 * sum(promptness(requests)) / (CHATS_PER_SECOND * (STEADY_UNTIL - STEADY_FROM))


def busy_percent(requests: Sequence[Request]) -> float:
    generating = sum(max(0, min(r.ended, STEADY_UNTIL) - max(r.first, STEADY_FROM)) for r in requests)
    return 100 * generating / (SLOTS * (STEADY_UNTIL - STEADY_FROM))
