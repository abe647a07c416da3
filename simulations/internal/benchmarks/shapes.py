"""Defines the requests that the gateway benchmark sends, and the load with which it sends each."""

import base64
import json
import random
from dataclasses import dataclass

from benchmarks.proxies import MODEL

CHAT = "/v1/chat/completions"
MODEL_INFER = "/inference.GRPCInferenceService/ModelInfer"
TURNS = 4  # of a shape that takes a fraction of a second
TOKENS = 100  # in a stream that is measured per token
SHORT_REPLY = 20  # tokens in a stream that is measured per request
EVENT_BYTES = 70  # less than any event has


@dataclass(frozen=True)
class Shape:
    """A kind of request, and the load with which it is measured."""

    path: str
    body: bytes
    connections: int
    requests: int
    tokens: int = 0  # per response, if the cost is that of a token
    least_bytes: int = 1000  # in a whole response
    http2_streams: int = 0  # per connection; 0 selects HTTP/1.1
    connection_rate: int = 0  # new connections in a tenth of a second; 0 opens all at once
    timed: bool = False  # its latency is measured too
    turns: int = 1  # how often each proxy gets these requests in a round

    @property
    def grpc(self) -> bool:
        return self.path.startswith("/inference.")


@dataclass(frozen=True)
class Delay:
    """A load under which the time of a token from the pod to the client is measured."""

    streams: int
    tokens: int  # of each stream
    interval_ms: int


DELAYS = {"token-delay-idle": Delay(1, 400, 5), "token-delay-busy": Delay(1000, 30, 100)}


def encode(value: object) -> bytes:
    return json.dumps(value, separators=(",", ":")).encode()


def pace(tokens: int, interval_ms: int) -> str:
    """Returns the instruction that instantpod looks for at the start of a prompt."""
    return f"Send {tokens} tokens, {interval_ms} ms apart"


def streamed_chat(*contents: object) -> bytes:
    """Returns a request with one message for each content. As in OpenAI's SDKs, the model follows the messages."""
    messages = [{"role": "user", "content": content} for content in contents]
    return encode({"messages": messages, "model": MODEL, "stream": True})


def token_shape(path: str, body: bytes, streams: int, http2_streams: int = 0) -> Shape:
    """Returns a shape that keeps a number of streams open, and replaces each once."""
    connections = streams // max(1, http2_streams)
    return Shape(path, body, connections, 2 * streams, TOKENS, TOKENS * EVENT_BYTES, http2_streams)


def plain_shapes(streams: int, token_rate: int, prompt_kb: int) -> dict[str, Shape]:
    """Returns the shapes for proxies that only forward."""
    triton = f"/v2/models/{MODEL}"
    # A stream has 40 tokens per second, or fewer if all together would exceed the total rate.
    prompt = pace(TOKENS, max(25, 1000 * streams // token_rate))
    generate = {"text_input": prompt, "parameters": {"stream": True, "max_tokens": TOKENS}}
    hello = {"model": MODEL, "stream": True, "max_tokens": TOKENS, "messages": [{"role": "user", "content": prompt}]}
    # Each message has 2 kB, with an escape sequence in every 16 bytes.
    history = {"model": MODEL, "messages": [{"role": "user", "content": "fourteen bytes\n" * 128}] * (prompt_kb // 2)}
    infer = {"inputs": [{"name": "text_input", "shape": [1], "datatype": "BYTES", "data": ["word " * 190]}]}
    # A ModelInferRequest with a model name (field 1) and 1,000 raw bytes (field 7).
    message = b"\x0a" + bytes([len(MODEL)]) + MODEL.encode() + b"\x3a\xe8\x07" + bytes(1000)
    call = b"\0" + len(message).to_bytes(4, "big") + message
    return {
        "triton-token": token_shape(f"{triton}/generate_stream", encode(generate), streams),
        "chat-token": token_shape(CHAT, encode(hello), streams),
        "chat": Shape(CHAT, encode(history), 32, max(32, 1600 * 64 // prompt_kb), timed=True, turns=TURNS),
        "infer": Shape(f"{triton}/infer", encode(infer), 64, 6400, timed=True, turns=TURNS),
        "grpc-infer": Shape(MODEL_INFER, call, 8, 3200, http2_streams=8, timed=True, turns=TURNS),
    }


def deployed_shapes() -> dict[str, Shape]:
    """Returns the shapes for proxies with TLS and a record of each request."""
    steady = streamed_chat(pace(TOKENS, 25))
    quick, reply_bytes = pace(SHORT_REPLY, 1), SHORT_REPLY * EVENT_BYTES
    # A file of 4 kB in JSON, in which every seventh byte begins an escape sequence.
    code = '\tif err := run("step", args); err != nil {\n\t\treturn err\n\t}\n' * 60
    picture = base64.b64encode(random.Random(1).randbytes(1_500_000)).decode()
    image = {"type": "image_url", "image_url": {"url": f"data:image/png;base64,{picture}"}}
    texts = {"input": ["some text " * 50] * 32, "model": MODEL}
    # Each stream lasts 12 s, and all have begun after 6 s.
    slow = streamed_chat(pace(SHORT_REPLY, 630) + " some text" * 1600)
    return {
        "token-http1": token_shape(CHAT, steady, 200),
        "token-http2": token_shape(CHAT, steady, 200, http2_streams=4),
        "agent": Shape(CHAT, streamed_chat(quick + code, *[code] * 99), 16, 960, least_bytes=reply_bytes),
        "image": Shape(CHAT, streamed_chat([{"type": "text", "text": quick}, image]), 8, 240, least_bytes=reply_bytes),
        "embeddings": Shape("/v1/embeddings", encode(texts), 8, 600, least_bytes=600_000),
        "open-streams": Shape(CHAT, slow, 3000, 3000, least_bytes=reply_bytes, connection_rate=50),
    }
