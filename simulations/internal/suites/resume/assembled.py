"""Streams one request in each API with the unmodified SDKs, and checks what they assemble."""

import json
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

import anthropic
import openai
from openai.lib.streaming.chat import ChatCompletionStreamState
from openai.lib.streaming.responses import ResponseStreamState

from harness.fleet import Failure

MODEL = "scripted"
LIMIT = 200
MESSAGES = [{"role": "user", "content": "Hi"}]
FUNCTIONS = {"weather": "city", "timetable": "station"}
SCHEMAS = {
    name: {"type": "object", "properties": {argument: {"type": "string"}}, "required": [argument]}
    for name, argument in FUNCTIONS.items()
}


@dataclass
class Answer:
    """What a client has of a response. If it is interrupted, that is all it got before the typed error."""

    reasoning: str = ""
    text: str = ""
    calls: list[tuple[str, Any]] = field(default_factory=list)
    ending: str = ""
    input_tokens: int = 0
    output_tokens: int = 0
    saw_call: bool = False
    interrupted: bool = False


@dataclass(frozen=True)
class Client:
    url: str
    key: str
    temperature: float
    headers: dict[str, str]

    def openai(self) -> Any:
        return openai.OpenAI(base_url=self.url + "/v1", api_key=self.key, default_headers=self.headers, max_retries=0)

    def anthropic(self) -> Any:
        return anthropic.Anthropic(base_url=self.url, api_key=self.key, default_headers=self.headers, max_retries=0)


def require(condition: bool, what: str) -> None:
    if not condition:
        raise Failure(what)


def chat(client: Client, answer: Answer) -> None:
    state, ids = ChatCompletionStreamState(), set()
    with client.openai() as sdk:
        for chunk in sdk.chat.completions.create(
            model=MODEL,
            messages=MESSAGES,
            tools=[{"type": "function", "function": {"name": n, "parameters": s}} for n, s in SCHEMAS.items()],
            parallel_tool_calls=True,
            max_completion_tokens=LIMIT,
            temperature=client.temperature,
            stream=True,
            stream_options={"include_usage": True},
        ):
            state.handle_chunk(chunk)
            ids.add(chunk.id)
            for delta in (choice.delta.model_dump() for choice in chunk.choices):
                answer.reasoning += delta.get("reasoning") or delta.get("reasoning_content") or ""
                answer.text += delta["content"] or ""
                answer.saw_call |= bool(delta["tool_calls"])
    final = state.get_final_completion()
    message = final.choices[0].message
    require(len(ids) == 1, f"the chunks have the IDs {ids}")
    require(message.content == answer.text, f"the final text is {message.content!r}")
    answer.calls = [(call.function.name, json.loads(call.function.arguments)) for call in message.tool_calls or []]
    answer.ending = final.choices[0].finish_reason
    answer.input_tokens, answer.output_tokens = final.usage.prompt_tokens, final.usage.completion_tokens


def messages(client: Client, answer: Answer) -> None:
    started, stopped = [], []
    with (
        client.anthropic() as sdk,
        sdk.messages.stream(
            model=MODEL,
            messages=MESSAGES,
            tools=[{"name": name, "input_schema": schema} for name, schema in SCHEMAS.items()],
            max_tokens=LIMIT,
            extra_body={"temperature": client.temperature},
        ) as stream,
    ):
        for event in stream:
            match event.type:
                case "thinking":
                    answer.reasoning += event.thinking
                case "text":
                    answer.text += event.text
                case "content_block_start":
                    started.append(event.index)
                    answer.saw_call |= event.content_block.type == "tool_use"
                case "content_block_stop":
                    stopped.append(event.index)
        final = stream.get_final_message()
    thinking, text, *calls = final.content
    require(started == sorted(stopped) == list(range(len(final.content))), f"blocks {started} start, {stopped} stop")
    require((thinking.thinking, text.text) == (answer.reasoning, answer.text), f"the final content is {final.content}")
    answer.calls = [(call.name, call.input) for call in calls]
    answer.ending = final.stop_reason
    cached = (final.usage.cache_read_input_tokens or 0) + (final.usage.cache_creation_input_tokens or 0)
    answer.input_tokens, answer.output_tokens = final.usage.input_tokens + cached, final.usage.output_tokens


def responses(client: Client, answer: Answer) -> None:
    events, state = [], ResponseStreamState(input_tools=openai.omit, text_format=openai.omit)
    with client.openai() as sdk:
        for event in sdk.responses.create(
            model=MODEL,
            input=MESSAGES,
            tools=[{"type": "function", "name": name, "parameters": schema} for name, schema in SCHEMAS.items()],
            parallel_tool_calls=True,
            max_output_tokens=LIMIT,
            temperature=client.temperature,
            stream=True,
        ):
            events.append(event)
            if event.sequence_number is not None:  # the SDK's accumulator needs indexes, which llama.cpp leaves out
                for built in state.handle_event(event):
                    if built.type == "response.output_text.delta":
                        require(built.snapshot == answer.text + built.delta, f"the SDK has {built.snapshot!r}")
            match event.type:
                case "response.reasoning_text.delta":
                    answer.reasoning += event.delta
                case "response.output_text.delta":
                    answer.text += event.delta
                case "response.output_item.added":
                    answer.saw_call |= event.item.type == "function_call"
    final = events[-1].response
    check_response_events(events, final)
    thinking, _, *calls = final.output
    require((thinking.content[0].text, final.output_text) == (answer.reasoning, answer.text), f"the output is {final}")
    answer.calls = [(call.name, json.loads(call.arguments)) for call in calls]
    answer.ending = final.status
    answer.input_tokens, answer.output_tokens = final.usage.input_tokens, final.usage.output_tokens


def check_response_events(events: list[Any], final: Any) -> None:
    """Checks that the numbers, IDs and accumulated objects of a stream agree with its final response."""
    first = events[0].response
    require((first.id, first.max_output_tokens) == (final.id, final.max_output_tokens), f"{first} became {final}")
    numbers = [event.sequence_number for event in events]
    require(numbers in (list(range(len(events))), [None] * len(events)), f"the sequence numbers are {numbers}")
    done = [event.item for event in events if event.type == "response.output_item.done"]
    require(done == final.output, f"the items {done} became {final.output}")
    ids = [item.id or item.call_id for item in final.output]
    added = [event.item.id or event.item.call_id for event in events if event.type == "response.output_item.added"]
    require(added == ids, f"the items {added} were added, and {ids} are final")
    for event in events:
        if item_id := getattr(event, "item_id", None):
            require(item_id in ids and event.output_index in (None, ids.index(item_id)), f"{event} is misplaced")
        if event.type == "response.output_text.done":
            require(event.text == final.output_text, f"{event} lacks text")


APIS: dict[str, Callable[[Client, Answer], None]] = {"chat": chat, "messages": messages, "responses": responses}


def ask(client: Client, api: str) -> Answer:
    """Returns an API's answer. Any error but the typed one is a failure."""
    answer = Answer()
    try:
        APIS[api](client, answer)
    except (openai.APIError, anthropic.APIError) as error:
        require("stream_interrupted" in json.dumps(error.body), f"the SDK raised {error!r}")
        answer.interrupted = True
    return answer
