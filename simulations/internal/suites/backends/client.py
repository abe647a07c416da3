"""Sends requests with the unmodified SDKs, without retries."""

import secrets
import time
import uuid
from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Any

import anthropic
import openai

from harness.fleet import Failure
from suites.backends.prompts import RECITATION, Messages

MODEL = "smol"
BACKEND_KEY = f"sk-{secrets.token_hex()}"  # LiteLLM does not start without one; the other engines ignore it
TIMEOUT_SECONDS = 600


@dataclass(frozen=True)
class Request:
    api: str = "chat"
    stream: bool = True
    max_tokens: int = 8
    messages: Messages = field(default_factory=lambda: RECITATION)
    options: dict[str, Any] = field(default_factory=dict)  # further arguments for the SDK
    headers: dict[str, str] = field(default_factory=dict)

    def __str__(self) -> str:
        return f"{'streamed' if self.stream else 'unstreamed'} {self.api}"


@dataclass
class Answer:
    """The parts of a response that must not depend on its path."""

    text: str = ""
    calls: str = ""
    ending: str = ""
    tokens: tuple[int, int] | None = None  # input and output


class Exchange:
    """One request, with its answer and timing."""

    def __init__(self, url: str, request: Request, on_first_text: Callable[[], None] = lambda: None) -> None:
        self.url = url
        self.request = request
        self.on_first_text = on_first_text
        self.id = uuid.uuid4().hex
        self.answer = Answer()
        self.moments: list[float] = []  # of the start, of each piece of output, and of the end

    def run(self) -> "Exchange":
        self.moments.append(time.monotonic())
        try:
            APIS[self.request.api](self)
        except Exception as error:  # the SDKs let some of their HTTP library's errors through
            seconds = time.monotonic() - self.moments[0]
            raise Failure(f"{self.request} to {self.url}, after {seconds:.0f} s: {error!r}") from error
        self.moments.append(time.monotonic())
        return self

    def longest_silence(self) -> float:
        return max(later - earlier for earlier, later in pairwise(self.moments))

    def add_text(self, text: str | None) -> None:
        if not text:
            return
        self.moments.append(time.monotonic())
        first = not self.answer.text
        self.answer.text += text
        if first:
            self.on_first_text()

    def settings(self) -> dict[str, Any]:
        headers = {"X-Request-Id": self.id} | self.request.headers
        return {"api_key": BACKEND_KEY, "max_retries": 0, "timeout": TIMEOUT_SECONDS, "default_headers": headers}

    def openai(self) -> Any:
        return openai.OpenAI(base_url=self.url + "/v1", **self.settings())

    def arguments(self) -> dict[str, Any]:
        return {"model": MODEL, "stream": self.request.stream, "temperature": 0} | self.request.options


def read_choices(exchange: Exchange, response: Any, read_choice: Callable[[Any], None]) -> None:
    for chunk in response if exchange.request.stream else [response]:
        for choice in chunk.choices:
            read_choice(choice)
            exchange.answer.ending += choice.finish_reason or ""
        if chunk.usage:
            exchange.answer.tokens = chunk.usage.prompt_tokens, chunk.usage.completion_tokens


def chat(exchange: Exchange) -> None:
    request = exchange.request

    def read_choice(choice: Any) -> None:
        message = choice.delta if request.stream else choice.message
        exchange.add_text(message.content)
        for call in message.tool_calls or []:
            exchange.moments.append(time.monotonic())
            exchange.answer.calls += (call.function.name or "") + (call.function.arguments or "")

    with exchange.openai() as sdk:
        arguments = exchange.arguments() | {"messages": request.messages, "max_tokens": request.max_tokens}
        read_choices(exchange, sdk.chat.completions.create(**arguments), read_choice)


def completion(exchange: Exchange) -> None:
    prompt = "\n".join(message["content"] for message in exchange.request.messages) + "\nThe river"
    with exchange.openai() as sdk:
        response = sdk.completions.create(prompt=prompt, max_tokens=exchange.request.max_tokens, **exchange.arguments())
        read_choices(exchange, response, lambda choice: exchange.add_text(choice.text))


def responses(exchange: Exchange) -> None:
    request = exchange.request
    with exchange.openai() as sdk:
        final = sdk.responses.create(
            input=request.messages, max_output_tokens=request.max_tokens, **exchange.arguments()
        )
        if request.stream:
            for event in final:
                if event.type == "response.output_text.delta":
                    exchange.add_text(event.delta)
            final = event.response
        else:
            exchange.add_text(final.output_text)
    if final.error:
        raise Failure(f"the response failed: {final.error}")
    exchange.answer.ending = final.status
    exchange.answer.tokens = final.usage.input_tokens, final.usage.output_tokens


def messages(exchange: Exchange) -> None:
    request = exchange.request
    arguments = {"model": MODEL, "messages": request.messages, "max_tokens": request.max_tokens}
    with anthropic.Anthropic(base_url=exchange.url, **exchange.settings()) as sdk:
        if request.stream:
            with sdk.messages.stream(extra_body={"temperature": 0}, **arguments) as stream:
                for text in stream.text_stream:
                    exchange.add_text(text)
                final = stream.get_final_message()
        else:
            final = sdk.messages.create(extra_body={"temperature": 0}, **arguments)
            exchange.add_text(final.content[0].text)
    exchange.answer.ending = final.stop_reason
    cached = final.usage.cache_read_input_tokens or 0
    exchange.answer.tokens = final.usage.input_tokens + cached, final.usage.output_tokens


APIS = {api.__name__: api for api in (chat, completion, responses, messages)}
WITH_USAGE = {"stream_options": {"include_usage": True}}
