"""Python SDKs with the settings of docs/clients.md, or their defaults: timeouts_client.py SDK tuned|default KEY.

suites/failover/clients.py describes the protocol. The SDKs are in different environments, so each is imported late.
"""

import asyncio
import copy
import functools
import json
import os
import queue
import socket
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from http import HTTPStatus
from typing import Any

SDK, TUNED, KEY = sys.argv[1], sys.argv[2] == "tuned", sys.argv[3]
HELLO = [{"role": "user", "content": "Hello"}]
CA_FILE = os.environ["SSL_CERT_FILE"]

# A function that sends a request for a number of tokens, streamed or not, and returns the parts of the response.
Send = Callable[[int, bool], Iterable[Any]]


def httpx_settings(sdk: Any) -> dict[str, Any]:
    if not TUNED:
        return {}
    httpx = __import__("httpx" if sdk.__name__ == "openai" and sdk.__version__ < "3" else "httpx2")
    transport = httpx.HTTPTransport(
        socket_options=[
            (socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1),
            (socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 2),
            (socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 1),
            (socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 5000),
        ],
        limits=httpx.Limits(max_connections=1000, max_keepalive_connections=100),
    )
    settings = {
        "http_client": sdk.DefaultHttpxClient(transport=transport),
        "timeout": httpx.Timeout(600, connect=2),
        "max_retries": 5,
    }
    return settings


def connect_openai(url: str, model: str) -> Send:
    import openai

    client = openai.OpenAI(base_url=url + "/v1", api_key=KEY, **httpx_settings(openai))
    return functools.partial(create, client.chat.completions, model)


def connect_async_openai(url: str, model: str) -> Send:
    import openai

    client, loop = openai.AsyncOpenAI(base_url=url + "/v1", api_key=KEY), asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()

    async def receive(tokens: int, stream: bool, parts: queue.Queue[Any]) -> None:
        response = await client.chat.completions.create(model=model, messages=HELLO, max_tokens=tokens, stream=stream)
        if stream:
            async for part in response:
                parts.put(part)

    def send(tokens: int, stream: bool) -> Iterator[Any]:
        parts: queue.Queue[Any] = queue.Queue()
        call = asyncio.run_coroutine_threadsafe(receive(tokens, stream, parts), loop)
        call.add_done_callback(lambda _: parts.put(None))
        yield from iter(parts.get, None)
        call.result()

    return send


def connect_anthropic(url: str, model: str) -> Send:
    import anthropic

    client = anthropic.Anthropic(base_url=url, api_key=KEY, **httpx_settings(anthropic))
    return functools.partial(create, client.messages, model)


def create(resource: Any, model: str, tokens: int, stream: bool) -> Any:
    response = resource.create(model=model, messages=HELLO, max_tokens=tokens, stream=stream)
    return response if stream else [response]


def triton_inputs(tokens: int, stream: bool) -> list[Any]:
    import numpy as np
    from tritonclient.grpc import InferInput

    def text(name: str, value: str) -> Any:
        return InferInput(name, [1], "BYTES").set_data_from_numpy(np.array([value.encode()], dtype=object))

    streams = InferInput("stream", [1], "BOOL").set_data_from_numpy(np.array([stream]))
    return [text("text_input", "Hello"), text("sampling_parameters", json.dumps({"max_tokens": tokens})), streams]


def connect_triton_grpc(url: str, model: str) -> Send:
    import tritonclient.grpc

    channel_args = [
        ("grpc.keepalive_time_ms", 2000),
        ("grpc.keepalive_timeout_ms", 3000),
        ("grpc.http2.ping_timeout_ms", 3000),
        ("grpc.http2.max_pings_without_data", 0),
        ("grpc.min_reconnect_backoff_ms", 2000),
        ("grpc.dns_min_time_between_resolutions_ms", 1000),
        ("grpc.max_send_message_length", -1),
        ("grpc.max_receive_message_length", -1),
    ]

    original = tritonclient.grpc.InferenceServerClient(
        host_and_port(url), ssl=True, root_certificates=CA_FILE, channel_args=channel_args if TUNED else None
    )
    copies: list[Any] = []  # a client closes its channel when it is collected

    def send(tokens: int, stream: bool) -> Iterator[Any]:
        # A client has one stream at a time. Its copies share its channel, whereas a new one would ask DNS again.
        copies.append(client := copy.copy(original))
        events: queue.Queue[Any] = queue.Queue()
        client.start_stream(lambda result, error: events.put(error or result), headers=authorization())
        inputs = triton_inputs(tokens, stream)
        client.async_stream_infer(model, inputs, enable_empty_final_response=True)
        while not isinstance(event := events.get(), Exception):
            yield event
            if event.get_response().parameters["triton_final_response"].bool_param:
                client.stop_stream()
                return
        raise event

    return with_retries(send)


def connect_triton_http(url: str, model: str) -> Send:
    import tritonclient.http

    timeouts = {"connection_timeout": 2, "network_timeout": 30}
    client = tritonclient.http.InferenceServerClient(
        host_and_port(url), ssl=True, ssl_options={"ca_certs": CA_FILE}, **timeouts if TUNED else {}
    )

    def send(tokens: int, _: bool) -> Iterator[Any]:
        # The simulated models are decoupled, and so refuse infer. It sends its requests with the same method.
        body = json.dumps({"text_input": "Hello", "parameters": {"max_tokens": tokens}})
        response = client._post(f"v2/models/{model}/generate", body, authorization(), None)
        if response.status_code != HTTPStatus.OK:
            raise OSError(f"status {response.status_code}: {response.read()}")
        yield response.read()

    return with_retries(send)


def host_and_port(url: str) -> str:
    return url.removeprefix("https://") + ":443"


def authorization() -> dict[str, str]:
    return {"authorization": f"Bearer {KEY}"}


def with_retries(send: Send) -> Send:
    """Adds the retries that tritonclient lacks: after any error before the first part of the response."""

    def retrying(tokens: int, stream: bool) -> Iterator[Any]:
        for pause in (0.5, 1, 2, 4, 8) if TUNED else ():
            parts = iter(send(tokens, stream))
            try:
                first = next(parts)
            except Exception:
                time.sleep(pause)
                continue
            yield first
            yield from parts
            return
        yield from send(tokens, stream)

    return retrying


@functools.cache
def connect(url: str, model: str) -> Send:
    return {
        "openai": connect_openai,
        "openai-async": connect_async_openai,
        "anthropic": connect_anthropic,
        "triton-grpc": connect_triton_grpc,
        "triton-http": connect_triton_http,
    }[SDK](url, model)


def report(request: dict[str, Any], event: str, error: str = "") -> None:
    os.write(sys.stdout.fileno(), json.dumps({"id": request["id"], "event": event, "error": error}).encode() + b"\n")


def serve(request: dict[str, Any]) -> None:
    try:
        for number, _ in enumerate(connect(request["url"], request["model"])(request["tokens"], request["stream"])):
            if number == 0:
                report(request, "began")
        report(request, "ended")
    except Exception as error:
        report(request, "ended", f"{type(error).__name__}: {error}")


for line in sys.stdin:
    if SDK == "triton-http":  # it uses gevent, which ties a connection to its thread
        serve(json.loads(line))
    else:
        threading.Thread(target=serve, args=(json.loads(line),), daemon=True).start()
