"""Clients that send requests one after another, and compare each answer with an uninterrupted one."""

import itertools
import threading
import time
import uuid
from dataclasses import dataclass, replace
from types import TracebackType
from typing import Any, Self

import openai

from harness.fleet import Failure
from harness.observe import wait_until

TIMEOUT = 120
STAGGER_SECONDS = 0.05
KINDS = ("chat stream", "completion stream", "chat")


@dataclass(frozen=True)
class Request:
    model: str
    kind: str = KINDS[0]
    prompt_words: int = 10
    max_tokens: int = 60


@dataclass(frozen=True)
class Answer:
    text: str
    finish_reason: str | None
    prompt_tokens: int | None
    completion_tokens: int | None


def connect(url: str, key: str) -> Any:
    return openai.OpenAI(base_url=url + "/v1", api_key=key, max_retries=0, timeout=TIMEOUT)


def send(client: Any, request: Request) -> Answer:
    # Each digit is one token, so all prompts are equally long, and none shares the KV cache of another.
    prompt = str(uuid.uuid4().int)[-12:] + " word" * request.prompt_words
    options: dict[str, Any] = {"model": request.model, "max_tokens": request.max_tokens}
    messages = [{"role": "user", "content": prompt}]
    if request.kind == "chat":
        whole = client.chat.completions.create(messages=messages, **options)
        choice, usage = whole.choices[0], whole.usage
        return Answer(choice.message.content, choice.finish_reason, usage.prompt_tokens, usage.completion_tokens)

    options |= {"stream": True, "stream_options": {"include_usage": True}}
    if request.kind == "chat stream":
        chunks = list(client.chat.completions.create(messages=messages, **options))
        parts = [choice.delta.content or "" for chunk in chunks for choice in chunk.choices]
    else:
        chunks = list(client.completions.create(prompt=prompt, **options))
        parts = [choice.text for chunk in chunks for choice in chunk.choices]
    reasons = [choice.finish_reason for chunk in chunks for choice in chunk.choices if choice.finish_reason]
    usage = chunks[-1].usage
    return Answer("".join(parts), " ".join(reasons), usage and usage.prompt_tokens, usage and usage.completion_tokens)


class Load:
    """Runs clients for the duration of a with statement, which fails if any request did.

    Each client repeats one kind of request. expected has the right answer for each kind.
    """

    def __init__(self, client: Any, request: Request, expected: dict[str, Answer], clients: int) -> None:
        self.client = client
        self.expected = expected
        self.finished = [0] * clients
        self.problems: list[str] = []
        self.slowest = 0.0
        self.stopping = threading.Event()
        self.threads = [
            threading.Thread(target=self.repeat, args=(number, replace(request, kind=kind)), daemon=True)
            for number, kind in zip(range(clients), itertools.cycle(KINDS))
        ]

    def repeat(self, number: int, request: Request) -> None:
        while not self.stopping.is_set():
            began = time.monotonic()
            try:
                if (answer := send(self.client, request)) != self.expected[request.kind]:
                    self.problems.append(f"{request.kind}: got {answer}, want {self.expected[request.kind]}")
            except Exception as error:
                self.problems.append(f"{request.kind}, after {time.monotonic() - began:.1f} s: {error!r}")
                self.stopping.wait(1)
            self.slowest = max(self.slowest, time.monotonic() - began)
            self.finished[number] += 1
            # Paced responses are equally long. Clients in lockstep would repeat one placement for ever.
            self.stopping.wait(number % 6 * STAGGER_SECONDS)

    def wait_for_round(self, what: str) -> None:
        """Waits until every client has finished its current request and one more."""
        goals = [count + 2 for count in self.finished]
        wait_until(lambda: all(map(int.__ge__, self.finished, goals)), f"every client was served {what}")

    def __enter__(self) -> Self:
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, kind: type | None, error: BaseException | None, traceback: TracebackType | None) -> None:
        self.stopping.set()
        if error is None:
            for thread in self.threads:
                thread.join()
        if self.problems and (error is None or isinstance(error, Failure)):
            summary = f"{len(self.problems)} of {sum(self.finished)} requests failed"
            raise Failure("\n    ".join([summary, *self.problems[:5], *([str(error)] if error else [])]))
