"""Lists and calls models with an SDK, without retries: fleet_client.py SDK.

Each line of input gets one of output. {"host"} lists the models, and {"host", "model", "calls", "workers"} calls one.
The reply is {"results", "errors", "seconds"}. Connections are kept between orders, as an application would keep them.
Each SDK is imported when needed, because they are in different environments.
"""

import functools
import json
import os
import ssl
import sys
import time
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any

KEY = os.environ["API_KEY"]
HEADERS = {"authorization": f"Bearer {KEY}"}
MESSAGES = [{"role": "user", "content": "Hello"}]
TOKENS = 3
TIMEOUT_SECONDS = 120


@dataclass
class Connection:
    list_models: Callable[[], list[str]]
    call: Callable[[str], str]  # returns the whole text, or raises an error


def connect_openai(host: str) -> Connection:
    import openai

    sdk = openai.OpenAI(base_url=f"https://{host}/v1", api_key=KEY, max_retries=0, timeout=TIMEOUT_SECONDS)

    def call(model: str) -> str:
        chunks = sdk.chat.completions.create(
            model=model, messages=MESSAGES, max_tokens=TOKENS, temperature=0, stream=True
        )
        choices = [choice for chunk in chunks for choice in chunk.choices]
        assert choices[-1].finish_reason, "the stream has no finish reason"
        return "".join(choice.delta.content or "" for choice in choices)

    return Connection(lambda: [sdk.models.retrieve(model.id).id for model in sdk.models.list()], call)


def connect_anthropic(host: str) -> Connection:
    import anthropic

    sdk = anthropic.Anthropic(base_url=f"https://{host}", api_key=KEY, max_retries=0, timeout=TIMEOUT_SECONDS)

    def call(model: str) -> str:
        message = sdk.messages.create(model=model, messages=MESSAGES, max_tokens=TOKENS)
        assert message.stop_reason, "the message has no stop reason"
        return "".join(block.text for block in message.content)

    return Connection(lambda: [model.id for model in sdk.models.list()], call)


def connect_ollama(host: str) -> Connection:
    import ollama

    sdk = ollama.Client(f"https://{host}", headers=HEADERS, timeout=TIMEOUT_SECONDS)

    def call(model: str) -> str:
        assert sdk.show(model).template, "the model has no template"
        parts = list(sdk.chat(model, MESSAGES, stream=True, options={"num_predict": TOKENS, "temperature": 0}))
        assert parts[-1].done, "the stream has no final part"
        return "".join(part.message.content for part in parts)

    return Connection(lambda: [model.model for model in sdk.list().models], call)


def echo(api: Any, sdk: Any, model: str, **options: Any) -> str:
    import numpy as np

    text = uuid.uuid4().hex
    tensor = api.InferInput("text_input", [1], "BYTES").set_data_from_numpy(np.array([text.encode()], dtype=object))
    result = sdk.infer(model, [tensor], headers=dict(HEADERS), **options)
    assert result.as_numpy("text_output")[0] == text.encode(), "the output is not the input"
    return text


def ready_names(index: list[dict[str, str]]) -> list[str]:
    return [model["name"] for model in index if model["state"] == "READY"]


def connect_triton_http(host: str) -> Connection:
    import tritonclient.http as api

    sdk = api.InferenceServerClient(
        f"{host}:443",
        ssl=True,
        ssl_context_factory=lambda **_: ssl.create_default_context(),
        network_timeout=TIMEOUT_SECONDS,
    )
    return Connection(
        lambda: ready_names(sdk.get_model_repository_index(dict(HEADERS))), functools.partial(echo, api, sdk)
    )


def connect_triton_grpc(host: str) -> Connection:
    import tritonclient.grpc as api

    sdk = api.InferenceServerClient(f"{host}:443", ssl=True, root_certificates=os.environ["SSL_CERT_FILE"])
    return Connection(
        lambda: ready_names(sdk.get_model_repository_index(HEADERS, as_json=True).get("models", [])),
        functools.partial(echo, api, sdk, client_timeout=TIMEOUT_SECONDS),
    )


SDKS = {
    "openai": connect_openai,
    "anthropic": connect_anthropic,
    "ollama": connect_ollama,
    "triton-http": connect_triton_http,
    "triton-grpc": connect_triton_grpc,
}


def carry_out(connection: Connection, order: dict[str, Any]) -> dict[str, Any]:
    results: list[str] = []
    errors: list[str] = []

    def attempt() -> None:
        try:
            results.extend([connection.call(order["model"])] if "model" in order else connection.list_models())
        except Exception as error:
            errors.append(f"{type(error).__name__}: {error}")

    began = time.monotonic()
    if "calls" in order:
        with ThreadPoolExecutor(order["workers"]) as pool:
            for _ in range(order["calls"]):
                pool.submit(attempt)
    else:
        attempt()  # tritonclient's HTTP client works only in the thread that created it
    return {"results": results, "errors": errors, "seconds": time.monotonic() - began}


def main() -> None:
    connect = functools.cache(SDKS[sys.argv[1]])
    for line in sys.stdin:
        order = json.loads(line)
        print(json.dumps(carry_out(connect(order["host"]), order)), flush=True)


if __name__ == "__main__":
    main()
