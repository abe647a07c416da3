"""Cases for the anthropic SDK against llama-server or vLLM."""

from functools import partial
from typing import Any

import anthropic

import common
from common import CITY, HELLO, NON_LATIN, SIZES, UNKNOWN_MODEL, padded_hello, padding

target = common.read_target()
connect = partial(
    anthropic.Anthropic, base_url=target.url, default_headers=target.headers, max_retries=0, timeout=common.TIMEOUT
)
client = connect(api_key=target.key)
REQUEST = {"model": target.model, "messages": HELLO, "max_tokens": 3}
create = partial(client.messages.create, **REQUEST)

TOOLS = {
    "messages": [
        {"role": "user", "content": "Paris"},
        {
            "role": "assistant",
            "content": [{"type": "tool_use", "id": "1", "name": "weather", "input": {"city": "Paris"}}],
        },
        {"role": "user", "content": [{"type": "tool_result", "tool_use_id": "1", "content": "ok"}]},
        {"role": "user", "content": "Paris"},
    ],
    "tools": [{"name": "weather", "input_schema": CITY}],
    "tool_choice": {"type": "any"},
    "max_tokens": 40,
}


def stream(**options: Any) -> list[Any]:
    return list(create(stream=True, **options))


def call_tool(streamed: bool) -> Any:
    if streamed:
        with client.messages.stream(**REQUEST | TOOLS) as events:
            message = events.get_final_message()
    else:
        message = create(**TOOLS)
    city = "Paris" if target.engine == "vllm" else "東京"  # vLLM does not enforce the schema's enum
    assert message.content[-1].input == {"city": city}, message
    return message


def cancel_stream() -> str:
    # This API has no ignore_eos, but the model never leaves a repetition.
    messages = [*HELLO, {"role": "assistant", "content": " ".join(["la"] * 40)}]
    with create(stream=True, messages=messages, max_tokens=4000) as events:
        next(event for event in events if event.type == "content_block_delta")
        assert common.count_generating(target) == 1, "want exactly one generation in progress"
    return common.wait_until_idle(partial(common.count_generating, target))


def describe(error: Exception) -> dict[str, Any] | None:
    return {"status": error.status_code, "body": error.body} if isinstance(error, anthropic.APIStatusError) else None


cases: common.Cases = {
    "messages with a bearer token": lambda: connect(auth_token=target.key).messages.create(**REQUEST),
    "messages with a query string": lambda: client.beta.messages.create(**REQUEST),
    "messages stream non-Latin": partial(stream, messages=[{"role": "user", "content": NON_LATIN}], max_tokens=12),
    "count tokens": partial(client.messages.count_tokens, model=target.model, messages=HELLO, system=NON_LATIN * 4000),
    "tool call": partial(call_tool, False),
    "tool call stream": partial(call_tool, True),
    "cancel a stream": cancel_stream,
    UNKNOWN_MODEL[target.engine]: partial(create, model="absent"),
    "error: prompt too long": partial(create, system=padding(70_000)),
    "error: prompt too long, stream": partial(stream, system=padding(70_000)),
}
for label, size in SIZES.items():
    cases[f"messages {label}"] = partial(create, messages=padded_hello(size))
    cases[f"messages stream {label}"] = partial(stream, messages=padded_hello(size))

common.run(target, cases, describe)
