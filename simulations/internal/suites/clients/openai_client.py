"""Cases for openai-python, in any version, against llama-server or vLLM."""

import contextlib
from functools import partial
from typing import Any

import openai

import common
from common import CITY, ENDLESS, HELLO, NON_LATIN, SAY_NON_LATIN, SIZES, UNKNOWN_MODEL, padded_hello, padding

target = common.read_target()
client = openai.OpenAI(
    base_url=target.url + "/v1",
    api_key=target.key,
    default_headers=target.headers,
    max_retries=0,
    timeout=common.TIMEOUT,
)
chat = partial(client.chat.completions.create, model=target.model, messages=HELLO, max_tokens=3)
complete = partial(client.completions.create, model=target.model, prompt="One, two,", max_tokens=3)
respond = partial(client.responses.create, model=target.model, input="Hello", max_output_tokens=3)
# A vLLM server either generates or embeds.
embedder, embedding_model = (target.reranker, "reranker") if target.engine == "vllm" else (target.url, target.model)
embed = partial(
    client.copy(base_url=embedder + "/v1").embeddings.create, model=embedding_model, input=["north", NON_LATIN]
)

# So small a model calls a tool only after it has seen an example.
CALL = {"id": "1", "type": "function", "function": {"name": "weather", "arguments": '{"city":"Paris"}'}}
TOOLS = {
    "messages": [
        {"role": "user", "content": "Paris"},
        {"role": "assistant", "tool_calls": [CALL]},
        {"role": "tool", "tool_call_id": "1", "content": "ok"},
        {"role": "user", "content": "Paris"},
    ],
    "tools": [{"type": "function", "function": {"name": "weather", "parameters": CITY}}],
    "tool_choice": "required",
    "max_tokens": 40,
}


def stream(**options: Any) -> list[Any]:
    return list(chat(stream=True, **options))


def call_tool(streamed: bool) -> list[Any]:
    parts = stream(**TOOLS) if streamed else [chat(**TOOLS)]
    assert parts[-1].choices[0].finish_reason == "tool_calls", parts[-1]
    return parts


def stream_non_latin() -> list[Any]:
    messages = [{"role": "user", "content": NON_LATIN}]
    chunks = stream(messages=messages, max_tokens=40, extra_body=SAY_NON_LATIN[target.engine])
    assert "".join(chunk.choices[0].delta.content or "" for chunk in chunks) == NON_LATIN, chunks
    return chunks


def cancel_stream() -> str:
    with chat(stream=True, extra_body=ENDLESS) as chunks:
        next(chunk for chunk in chunks if chunk.choices[0].delta.content)
        assert common.count_generating(target) == 1, "want exactly one generation in progress"
    return common.wait_until_idle(partial(common.count_generating, target))


def time_out() -> str:
    with contextlib.suppress(openai.APITimeoutError):
        chat(extra_body=ENDLESS, timeout=0.5)
        raise AssertionError("the request did not time out")
    return common.wait_until_idle(partial(common.count_generating, target))


def survive_bad_prompts() -> Any:
    for _ in range(24):
        with contextlib.suppress(openai.APIStatusError):
            stream(messages=[{"role": "user", "content": padding(10_000)}])
    return chat()


def transcribe(size: int) -> Any:
    return client.audio.transcriptions.create(model=target.model, file=("запись.wav", bytes(size), "audio/wav"))


def describe(error: Exception) -> dict[str, Any] | None:
    return {"status": error.status_code, "body": error.body} if isinstance(error, openai.APIStatusError) else None


cases: common.Cases = {
    "models": lambda: [(model.id, model.object) for model in client.models.list() if model.id == target.model],
    "chat stream with usage": partial(stream, stream_options={"include_usage": True}),
    "chat stream with logprobs": partial(stream, logprobs=True, top_logprobs=2),
    "chat stream without a limit": partial(stream, max_tokens=openai.NOT_GIVEN, stop=["!", ",", "."]),
    "chat stream non-Latin": stream_non_latin,
    "tool call": partial(call_tool, False),
    "tool call stream": partial(call_tool, True),
    "completion": complete,
    "completion stream": lambda: list(complete(stream=True)),
    "responses": respond,
    "responses stream": lambda: list(respond(stream=True)),
    "embeddings": embed,
    "cancel a stream": cancel_stream,
    "cancel by timeout": time_out,
    UNKNOWN_MODEL[target.engine]: partial(chat, model="absent"),
    "chat after 24 bad prompts": survive_bad_prompts,
    "error: messages of the wrong type": partial(chat, messages="Hello"),
    "error: malformed tool": partial(chat, tools=[{"type": "function"}]),
    "error: prompt too long": partial(chat, messages=[{"role": "user", "content": NON_LATIN * 4000}]),
    "error: prompt too long, stream": partial(stream, messages=[{"role": "user", "content": padding(70_000)}]),
    "error: previous response": lambda: respond(previous_response_id=respond().id),
}
for label, size in SIZES.items():
    cases[f"chat {label}"] = partial(chat, messages=padded_hello(size))
    cases[f"chat stream {label}"] = partial(stream, messages=padded_hello(size))
    cases[f"error: audio {label} for a text model"] = partial(transcribe, size)

common.run(target, cases, describe)
