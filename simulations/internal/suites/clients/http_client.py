"""Cases that no SDK sends: chosen field orders and encodings, and routes without an SDK method."""

import gzip
import json
from collections.abc import Iterator
from functools import partial
from typing import Any

import httpx2

import common
from common import HELLO, NON_LATIN, SIZES, padded_hello, padding

target = common.read_target()
client = httpx2.Client(
    headers=target.headers | {"Authorization": f"Bearer {target.key}"}, follow_redirects=True, timeout=common.TIMEOUT
)
CHAT = target.url + "/v1/chat/completions"
MODEL = {"model": target.model}
TEXT_FIELD = {"llama.cpp": "content", "vllm": "prompt"}[target.engine]
CLOSED_ROUTE = {"llama.cpp": "/slots", "vllm": "/metrics"}[target.engine]


class Chunks:
    """A body of undeclared length that can be sent again after a redirect."""

    def __init__(self, data: bytes) -> None:
        self.data = data

    def __iter__(self) -> Iterator[bytes]:
        return (self.data[i : i + 8191] for i in range(0, len(self.data), 8191))


def parse_json(text: str) -> Any:
    try:
        return json.loads(text)
    except ValueError:
        return text


def summarize(response: httpx2.Response) -> dict[str, Any]:
    kind = response.headers.get("Content-Type", "")
    if kind.startswith("text/event-stream"):
        body = [parse_json(line.removeprefix("data: ")) for line in response.text.split("\n")]
    else:
        body = parse_json(response.text)
    return {"status": response.status_code, "type": kind, "body": body}


def post(url: str, body: Any, encoding: str = "") -> dict[str, Any]:
    data = body if isinstance(body, bytes) else json.dumps(body, ensure_ascii=False).encode()
    headers = {"Content-Type": "application/json"}
    if encoding == "gzip":
        data = gzip.compress(data)
        headers["Content-Encoding"] = encoding
    content = Chunks(data) if encoding == "chunked" else data
    return summarize(client.post(url, content=content, headers=headers).raise_for_status())


def upload_before_model() -> Any:
    files = {"file": ("a.wav", bytes(1_000_000)), "model": (None, target.model)}
    return summarize(client.post(target.url + "/v1/audio/transcriptions", files=files).raise_for_status())


def stream_back_to_back() -> list[Any]:
    """Invites reuse of the connection that llama-server closes after each stream."""
    body = MODEL | {"prompt": "One", "max_tokens": 1, "stream": True}
    return [post(target.url + "/v1/completions", body) for _ in range(40)]


def describe(error: Exception) -> dict[str, Any] | None:
    return summarize(error.response) if isinstance(error, httpx2.HTTPStatusError) else None


short = {"messages": HELLO, "max_tokens": 2}
cases: common.Cases = {
    "nested model field first": partial(post, CHAT, {"metadata": {"model": "absent"}} | short | MODEL),
    "escaped model name": partial(post, CHAT, json.dumps(short | MODEL).replace("/", "\\/").encode()),
    "null options": partial(post, CHAT, MODEL | short | {"stream": True, "stop": None, "stream_options": None}),
    "assistant prefill": partial(
        post, CHAT, MODEL | short | {"stream": True, "messages": [*HELLO, {"role": "assistant", "content": "Good"}]}
    ),
    "tokenize": partial(post, target.url + "/tokenize", {TEXT_FIELD: NON_LATIN * 4000} | MODEL),
    "tokenize without a model": partial(post, target.url + "/tokenize", {TEXT_FIELD: "north"}),
    "detokenize": partial(post, target.url + "/detokenize", {"tokens": [504, 3921, 30]} | MODEL),
    "streams back to back": stream_back_to_back,
    "admin route": lambda: client.get(target.url + CLOSED_ROUTE).raise_for_status().status_code,
    "error: truncated JSON": partial(post, CHAT, json.dumps(MODEL | short).encode()[:-5]),
    "error: audio before the model field": upload_before_model,
    "error: gzip chat": partial(post, CHAT, short | MODEL, "gzip"),
}
for label, size in SIZES.items():
    first, last = MODEL | {"stream": True, "max_tokens": 2}, {"messages": padded_hello(size)}
    cases[f"model first {label}"] = partial(post, CHAT, first | last)
    cases[f"model last {label}"] = partial(post, CHAT, last | first)
    cases[f"chunked {label}"] = partial(post, CHAT, last | first, "chunked")

for route in ("/rerank", "/v1/rerank"):
    ranking = {"query": "north", "documents": ["compass", NON_LATIN], "model": "reranker"}
    cases[f"rerank at {route}"] = partial(post, target.reranker + route, ranking)

if target.triton_pods:
    generate = partial(post, f"http://{target.triton_http[0]}/v2/models/echo/generate")
    stream = partial(post, f"http://{target.triton_http[0]}/v2/models/words/generate_stream")
    cases["generate stream non-Latin"] = partial(stream, {"text_input": NON_LATIN})
    cases["error: generate stream that fails at once"] = partial(stream, {"text_input": "!fail"})
    cases["generate stream that fails later"] = partial(stream, {"text_input": "one two !fail"})
    cases["error: generate with an unknown input"] = partial(generate, {"absent": []})
    for label, size in SIZES.items():
        cases[f"generate {label}"] = partial(generate, {"text_input": padding(size)})
        cases[f"generate stream {label}"] = partial(stream, {"text_input": padding(size) + " end"})

common.run(target, cases, describe)
