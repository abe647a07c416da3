"""Cases for tritonclient against Triton: triton_client.py http|grpc."""

import contextlib
import hashlib
import queue
import sys
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Any

import numpy as np
import tritonclient.grpc
import tritonclient.http
from tritonclient.utils import InferenceServerException

import common
from common import NON_LATIN, SIZES, TIMEOUT, padding

target = common.read_target()
GRPC = sys.argv[1] == "grpc"
api = tritonclient.grpc if GRPC else tritonclient.http
clients = [api.InferenceServerClient(address) for address in (target.triton_grpc if GRPC else target.triton_http)]
client = clients[0]
HEADERS = {"authorization": f"Bearer {target.key}"}  # copied for each request, because infer modifies its headers
QUERY = {"headers": HEADERS, "as_json": True} if GRPC else {"headers": HEADERS}


def make_inputs(text: str, name: str = "text_input", **options: Any) -> list[Any]:
    return [api.InferInput(name, [1], "BYTES").set_data_from_numpy(np.array([text.encode()], dtype=object), **options)]


def read_text(result: Any) -> str:
    value = result.as_numpy("text_output")[0]
    data = value.encode() if isinstance(value, str) else bytes(value)
    return data.decode() if len(data) < 100 else f"{len(data)} bytes, SHA-256 {hashlib.sha256(data).hexdigest()}"


def infer(text: str, model: str = "echo", via: Any = client, compression: str | None = None, **options: Any) -> str:
    if GRPC:
        options |= {"compression_algorithm": compression, "client_timeout": TIMEOUT}
    else:
        options |= {"request_compression_algorithm": compression, "response_compression_algorithm": compression}
    return read_text(via.infer(model, make_inputs(text), headers=HEADERS.copy(), **options))


def infer_json(text: str) -> str:
    outputs = [api.InferRequestedOutput("text_output", binary_data=False)]
    return read_text(
        client.infer("echo", make_inputs(text, binary_data=False), outputs=outputs, headers=HEADERS.copy())
    )


@contextlib.contextmanager
def open_stream(via: Any = client, compression: str | None = None) -> Iterator[Iterator[str]]:
    """Opens a gRPC stream, yields its responses and cancels it on exit."""
    responses: queue.Queue[str] = queue.Queue()
    via.start_stream(
        lambda result, error: responses.put(f"error: {error}" if error else read_text(result)),
        headers=HEADERS.copy(),
        compression_algorithm=compression,
    )
    try:
        yield iter(partial(responses.get, timeout=TIMEOUT), None)
    finally:
        via.stop_stream(cancel_requests=True)


def stream(*texts: str, compression: str | None = None) -> list[str]:
    words = []
    with open_stream(compression=compression) as responses:
        for text in texts:
            client.async_stream_infer("words", make_inputs(text))
            words += [next(responses) for _ in text.split()]
    return words


def infer_on_new_stream(text: str, model: str, via: Any, **options: Any) -> str:
    with open_stream(via) as responses:
        via.async_stream_infer(model, make_inputs(text), **options)
        return next(responses)


def count_steps() -> list[int]:
    pages = [common.fetch_json(pod + "/v2/models/history/stats") for pod in target.triton_pods]
    return [page["model_stats"][0]["inference_count"] for page in pages]


def mark_step(sequence: int | str, step: int) -> dict[str, Any]:
    return {"sequence_id": sequence, "sequence_start": step == 0, "sequence_end": step == 2}


def run_sequences(ids: Sequence[int | str], send: Any = infer, prefix: str = "") -> list[str]:
    """Interleaves three steps of each sequence. Consecutive steps go through different agents."""
    before = count_steps()
    histories = [
        send(f"{prefix}{sequence}.{step} ", "history", clients[(n + step) % len(clients)], **mark_step(sequence, step))
        for step in range(3)
        for n, sequence in enumerate(ids)
    ]
    if target.path != "direct":
        assert all(new > old for old, new in zip(before, count_steps(), strict=True)), "a pod received no sequence"
    return histories


def run_sequences_on_one_stream(ids: Sequence[int]) -> list[str]:
    histories = []
    with open_stream() as responses:
        for step in range(3):
            for sequence in ids:
                client.async_stream_infer("history", make_inputs(f"{sequence}.{step} "), **mark_step(sequence, step))
                histories.append(next(responses))
    return histories


def count_waiting() -> int:
    urls = [pod + "/v2/models/words/generate" for pod in target.triton_pods]
    return sum(int(common.fetch_json(url, {"text_input": "!waiting"})["text_output"]) for url in urls)


def cancel_stream() -> str:
    with open_stream() as responses:
        client.async_stream_infer("words", make_inputs("!wait"))
        next(responses)
        assert count_waiting() == 1, "want exactly one request in progress"
    return common.wait_until_idle(count_waiting)


def survive_bad_inputs() -> str:
    for _ in range(24):
        with contextlib.suppress(InferenceServerException):
            infer("!fail")
    return infer("north")


def describe(error: Exception) -> dict[str, Any] | None:
    return {"status": error.status(), "body": error.message()} if isinstance(error, InferenceServerException) else None


cases: common.Cases = {
    "infer non-Latin": partial(infer, NON_LATIN),
    "infer with a version": partial(infer, "north", model_version="1"),
    "health": lambda: [client.is_server_live(), client.is_server_ready(), client.is_model_ready("echo", "", HEADERS)],
    "server metadata": partial(client.get_server_metadata, **QUERY),
    "model metadata": partial(client.get_model_metadata, "echo", **QUERY),
    "model config": partial(client.get_model_config, "history", **QUERY),
    "admin route": partial(client.get_log_settings, **QUERY),
    "sequences": partial(run_sequences, range(100, 132)),
    "sequences with string ids": partial(run_sequences, [f"сеанс-{n}" for n in range(32)]),
    "sequences 70 kB": partial(run_sequences, range(200, 232), prefix=padding(70_000)),
    "sequences gzip": partial(run_sequences, range(300, 332), partial(infer, compression="gzip"), padding(1000)),
    "infer after 24 bad inputs": survive_bad_inputs,
    "error: sequence without a start": partial(infer, "north", "history", sequence_id=7),
    "error: rejected input": partial(infer, "!fail"),
    "error: rejected input, gzip": partial(infer, "!fail", compression="gzip"),
    "error: unknown input": partial(client.infer, "echo", make_inputs("north", "absent"), headers=HEADERS.copy()),
    "error: unknown version": partial(infer, "north", model_version="9"),
    "error: unknown model": partial(infer, "north", "absent"),
}
for label, size in SIZES.items():
    text = padding(size)
    for algorithm in (None, "gzip", "deflate"):
        cases[f"infer {label} {algorithm or 'plain'}"] = partial(infer, text, compression=algorithm)
        if GRPC:
            cases[f"stream {label} {algorithm or 'plain'}"] = partial(stream, text, "end", compression=algorithm)
    if not GRPC:
        cases[f"infer {label} JSON"] = partial(infer_json, text)
if GRPC:
    cases["stream non-Latin"] = partial(stream, NON_LATIN)
    cases["stream with a failed request"] = partial(stream, "one !fail", "two")
    cases["sequences on one stream"] = partial(run_sequences_on_one_stream, range(400, 432))
    cases["sequences across streams"] = partial(run_sequences, range(500, 532), infer_on_new_stream)
    cases["cancel a stream"] = cancel_stream
if target.path == "redirector":
    # tritonclient follows no redirects, so every case would end the same way.
    cases = {"infer non-Latin": cases["infer non-Latin"]}

common.run(target, cases, describe)
