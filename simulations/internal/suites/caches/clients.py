"""Replays conversations in a closed loop, with short chats beside them."""

import asyncio
import itertools
import json
import re
import time
from collections.abc import Awaitable, Iterator
from dataclasses import asdict, dataclass, field
from random import Random
from typing import Any

import aiohttp

from benchmarks.parity.vllm_standin import MODEL
from benchmarks.routing.engine import TOKENS_PER_WORD
from benchmarks.routing.machine import idle_seconds
from benchmarks.routing.prompts import Call, Message
from harness.fleet import Failure, Fleet
from suites.caches.conversations import Conversation, choose_openings, count_users, extend, write_prompts
from suites.caches.results import Record, Window, percentile

RAMP_SECONDS = 100
WARM_UP_SECONDS = 200
MEASURED_SECONDS = 600
RETRY_SECONDS = 2
CHATS_PER_SECOND = 0.2  # in each region
CHAT_TOKENS = 1000
CHAT_REPLY_TOKENS = 200
IDLE_CONNECTION_SECONDS = 2
WATCH_SECONDS = 0.5
MAX_LATE_SECONDS = 0.5
CONTENT = re.compile(rb'"content": ?"[^"]')


@dataclass(frozen=True)
class Load:
    conversations: list[Conversation]
    seed: int
    speed: float


@dataclass(frozen=True)
class Crowd:
    """The clients of a region. Each takes its gateways in turn, or one of the fallbacks once it cannot connect."""

    name: str
    share: float  # of the region's caches
    urls: list[str]
    fallbacks: list[str] = field(default_factory=list)


class Route:
    def __init__(self, crowd: Crowd, client: int) -> None:
        self.urls: Iterator[str] = itertools.islice(itertools.cycle(crowd.urls), client, None)
        self.fallback = crowd.fallbacks[client % len(crowd.fallbacks)] if crowd.fallbacks else None

    def fail_over(self) -> None:
        if self.fallback:
            self.urls = itertools.repeat(self.fallback)


class Clients:
    """The clients of one row. Those of all rows send the same conversations."""

    def __init__(self, fleet: Fleet, load: Load, crowds: list[Crowd]) -> None:
        self.fleet = fleet
        self.load = load
        self.crowds = crowds
        self.records: list[Record] = []

    def now(self) -> float:
        return (time.monotonic() - self.began) * self.load.speed

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds / self.load.speed)

    async def run(self, seconds: int) -> None:
        self.began: float = time.monotonic()
        self.session = aiohttp.ClientSession(
            connector=aiohttp.TCPConnector(limit=0, keepalive_timeout=IDLE_CONNECTION_SECONDS),
            timeout=aiohttp.ClientTimeout(),
            headers={"Authorization": f"Bearer {self.fleet.key}"},
        )
        try:
            async with self.session, asyncio.timeout(seconds / self.load.speed), asyncio.TaskGroup() as tasks:
                for crowd in self.crowds:
                    self.start_crowd(crowd, tasks)
        except TimeoutError:
            self.fleet.check_running()
        finally:
            lines = [json.dumps(asdict(record)) + "\n" for record in self.records]
            (self.fleet.folder / "requests.log").write_text("".join(lines))

    def window(self, start: int, end: int) -> Window:
        window = Window(self.records, start, end)
        if not window.completed:
            raise Failure(f"a row completed no turn between {start} and {end} s: see its requests.log")
        return window

    def start_crowd(self, crowd: Crowd, tasks: asyncio.TaskGroup) -> None:
        random = Random(f"{self.load.seed} {crowd.name}")
        users = count_users(self.load.conversations, crowd.share)
        for number, opening in enumerate(choose_openings(self.load.conversations, users, random)):
            tasks.create_task(self.converse(f"{crowd.name}-{number}", Route(crowd, number), *opening))
        tasks.create_task(self.send_chats(crowd, random, tasks))

    async def converse(self, user: str, route: Route, turns: Conversation, first: int) -> None:
        random = Random(f"{self.load.seed} {user}")
        await self.sleep(random.uniform(0, RAMP_SECONDS))
        for number in itertools.count():
            for turn, messages in write_prompts(random, turns, first):
                await self.sleep(turn.pause)
                record = Record(self.now(), turn.prompt, user, f"{user}-{number}", turn.shared)
                await self.send(record, route, messages, turn.reply)
            turns, first = random.choice(self.load.conversations), 0

    async def send_chats(self, crowd: Crowd, random: Random, tasks: asyncio.TaskGroup) -> None:
        for number in itertools.count():
            await self.sleep(random.expovariate(CHATS_PER_SECOND))
            record = Record(self.now(), CHAT_TOKENS, conversation=f"{crowd.name}-chat-{number}")
            messages = extend(random, [], CHAT_TOKENS)
            tasks.create_task(self.send(record, Route(crowd, number), messages, CHAT_REPLY_TOKENS))

    async def send(self, record: Record, route: Route, messages: list[Message], reply_tokens: int) -> None:
        """Repeats a request until it succeeds."""
        self.records.append(record)
        body = Call(messages, max(1, round(reply_tokens / TOKENS_PER_WORD))).body() | {"model": MODEL}
        headers = {"X-Conversation": record.conversation}  # for NGINX's hash
        while True:
            url = next(route.urls) + "/v1/chat/completions"
            try:
                async with self.session.post(url, json=body, headers=headers) as response:
                    return await self.read(record, response)
            except aiohttp.ClientConnectorError:
                route.fail_over()
            except (aiohttp.ClientError, Failure) as error:
                record.errors += (f"at {self.now():.0f} s: {error!r}",)
            await self.sleep(RETRY_SECONDS)

    async def read(self, record: Record, response: Any) -> None:
        if not response.ok:
            raise Failure(f"status {response.status}: {await response.text()}")
        usage_event = b""
        async for line in response.content:
            if b'"error":' in line:
                raise Failure(line.decode())
            if CONTENT.search(line):
                record.first_token = min(record.first_token, self.now())
            if b'"prompt_tokens"' in line:
                usage_event = line
        if not usage_event:
            raise Failure("the stream has no usage")
        usage = json.loads(usage_event.removeprefix(b"data:"))["usage"]
        record.ended = self.now()
        record.prompt = usage["prompt_tokens"]
        record.cached = (usage.get("prompt_tokens_details") or {}).get("cached_tokens", 0)
        record.region = response.headers.get("Rhumb-Region", "")
        record.request_id = response.headers.get("X-Request-Id", "")


def run_together(*jobs: Awaitable[None]) -> float:
    """Runs the jobs, and returns how many seconds late their timers were at p99."""
    delays = []

    async def watch() -> None:
        running = asyncio.gather(*jobs)
        while not running.done():
            due = time.monotonic() + WATCH_SECONDS
            await asyncio.sleep(WATCH_SECONDS)
            delays.append(time.monotonic() - due)
        await running

    began, idle_before = time.monotonic(), idle_seconds()
    asyncio.run(watch())
    busy = 1 - (idle_seconds() - idle_before) / (time.monotonic() - began)
    late = percentile(delays, 0.99)
    print(f"\nThe CPUs were {busy:.0%} busy, and the clients' timers {late:.2f} s late at p99.")
    return late


def check_punctual(late: float) -> None:
    if late > MAX_LATE_SECONDS:
        raise Failure(f"the run is invalid: its clients were {late:.1f} s late; repeat it on an idle machine")
