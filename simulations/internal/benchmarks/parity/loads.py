"""The loads that a row can send. Each runs for its target's seconds, checks the responses and returns its requests."""

import asyncio
import itertools
import json
import os
import random
import subprocess
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import aiohttp
import numpy as np
import tritonclient.grpc.aio as triton_grpc
import tritonclient.http.aio as triton_http
from tritonclient.utils import InferenceServerException, np_to_triton_dtype

from benchmarks.parity.report import RUN_SECONDS, Request
from harness.fleet import TOOLS, Failure, die_with_parent

# A request that has waited this long when the run ends counts as failed.
STUCK_SECONDS = 30
PAUSE_AFTER_FAILURE = 0.1
VECTOR = np.array([[1, 2, 3, 4]], dtype=np.float32)


@dataclass(frozen=True)
class Target:
    model: str
    http: str
    grpc: str
    health_url: str  # what a DNS balancer would check
    sticky: list[str]  # HTTP addresses, each of which keeps a sequence on one pod
    start: float = 0  # when the load begins, on the monotonic clock
    seconds: float = RUN_SECONDS  # how long the load lasts

    def elapsed(self) -> float:
        return time.monotonic() - self.start

    async def sleep_until(self, seconds: float) -> None:
        await asyncio.sleep(seconds - self.elapsed())


async def closed_loop(target: Target, clients: int, send: Callable[[int], Awaitable[None]]) -> list[Request]:
    """Has each client call send with its own number, again and again."""
    requests: list[Request] = []

    async def repeat(client: int) -> None:
        while (began := target.elapsed()) < target.seconds:
            try:
                await send(client)
                requests.append(Request(began, target.elapsed()))
            except (Failure, InferenceServerException, aiohttp.ClientError, OSError) as error:
                requests.append(Request(began, target.elapsed(), str(error) or repr(error)))
                await asyncio.sleep(PAUSE_AFTER_FAILURE)
            except asyncio.CancelledError:
                if target.seconds - began > STUCK_SECONDS:
                    requests.append(Request(began, target.seconds, f"no response in {STUCK_SECONDS} s"))
                raise

    await target.sleep_until(0)
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(repeat(client)) for client in range(clients)]
        await target.sleep_until(target.seconds)
        for task in tasks:
            task.cancel()
    return requests


def tensors(api: Any, **arrays: Any) -> list[Any]:
    return [
        api.InferInput(name, list(array.shape), np_to_triton_dtype(array.dtype)).set_data_from_numpy(array)
        for name, array in arrays.items()
    ]


def expect_tokens(got: int, want: int) -> None:
    if got != want:
        raise Failure(f"the response has {got} tokens, not {want}")


def http_session() -> Any:
    return aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=0), raise_for_status=True)


def triton_session(address: str) -> Any:
    return triton_http.InferenceServerClient(address, conn_limit=0)


async def infer_once(session: Any, model: str, **options: Any) -> None:
    result = await session.infer(model, tensors(triton_http, x=VECTOR), **options)
    if not np.array_equal(result.as_numpy("y"), VECTOR):
        raise Failure("the output differs from the input")


async def infer(target: Target, clients: int) -> list[Request]:
    async with triton_session(target.http) as session:
        return await closed_loop(target, clients, lambda _: infer_once(session, target.model))


async def sequences(target: Target, clients: int, steps: int, pause: float) -> list[Request]:
    """Counts a whole sequence as one request."""
    ids = itertools.count(1)

    async def send(client: int) -> None:
        session, sequence = sessions[client % len(sessions)], next(ids)
        await infer_once(session, target.model, sequence_id=sequence, sequence_start=True)
        for step in range(2, steps + 1):
            await asyncio.sleep(pause)
            await infer_once(session, target.model, sequence_id=sequence, sequence_end=step == steps)

    async with AsyncExitStack() as stack:
        sessions = [await stack.enter_async_context(triton_session(address)) for address in target.sticky]
        return await closed_loop(target, clients, send)


async def generate(target: Target, clients: int, fields: dict[str, Any]) -> list[Request]:
    """Calls /generate. The fields give max_tokens, either at the top or among the parameters."""
    url = f"http://{target.http}/v2/models/{target.model}/generate"
    tokens = fields.get("parameters", fields)["max_tokens"]

    async def send(_: int) -> None:
        async with session.post(url, json={"text_input": "Hello", **fields}) as response:
            expect_tokens((await response.text()).count("~"), tokens)

    async with http_session() as session:
        return await closed_loop(target, clients, send)


class Stream:
    """One ModelStreamInfer call that carries many requests. After an error, all of them fail."""

    def __init__(self, session: Any, model: str) -> None:
        self.model = model
        self.outgoing: asyncio.Queue[dict[str, Any]] = asyncio.Queue()
        self.incoming: dict[str, asyncio.Queue[Any]] = {}
        self.error = ""
        self.reader = asyncio.create_task(self.read(session))

    async def requests(self) -> AsyncIterator[dict[str, Any]]:
        while True:
            yield await self.outgoing.get()

    async def read(self, session: Any) -> None:
        try:
            async for result, error in session.stream_infer(self.requests()):
                if error:
                    raise error
                self.incoming[result.get_response().id].put_nowait(result)
            self.error = "the stream ended"
        except (InferenceServerException, triton_grpc.grpc.RpcError) as error:
            self.error = str(error)
        for queue in self.incoming.values():
            queue.put_nowait(None)

    async def infer(self, responses: int, **arrays: Any) -> None:
        """Sends a request and waits for the given number of responses."""
        name = str(len(self.incoming))
        self.incoming[name] = asyncio.Queue()
        inputs = tensors(triton_grpc, **arrays)
        self.outgoing.put_nowait({"model_name": self.model, "inputs": inputs, "request_id": name})
        for _ in range(responses):
            if self.error or await self.incoming[name].get() is None:
                raise Failure(self.error)


async def one_stream(target: Target, generations: int, tokens: int) -> list[Request]:
    arrays = {
        "text_input": np.array([b"Hello"], dtype=object),
        "stream": np.array([True]),
        "sampling_parameters": np.array([json.dumps({"max_tokens": tokens}).encode()], dtype=object),
        "exclude_input_in_output": np.array([True]),
    }
    await target.sleep_until(0)
    async with triton_grpc.InferenceServerClient(target.grpc) as session:
        stream = Stream(session, target.model)
        return await closed_loop(target, generations, lambda _: stream.infer(tokens, **arrays))


async def beside_idle_stream(target: Target, clients: int, quiet_seconds: float) -> list[Request]:
    """Leaves a stream open after one request. Later requests fail unless the region reports that it is healthy."""

    async def send(_: int) -> None:
        async with balancer.get(target.health_url) as health:
            # Alone, a silent region passes the check. In a fleet, DNS would leave it.
            if "silent" in await health.text():
                raise Failure("the region reports that its pods are silent")
        await infer_once(session, target.model)

    await target.sleep_until(0)
    async with (
        triton_grpc.InferenceServerClient(target.grpc) as streaming,
        triton_session(target.http) as session,
        http_session() as balancer,
    ):
        stream = Stream(streaming, target.model)
        await asyncio.wait_for(stream.infer(1, x=VECTOR), quiet_seconds)
        await infer_once(session, target.model)  # shows the proxy how soon a response is due
        await target.sleep_until(quiet_seconds)
        return await closed_loop(target, clients, send)


def completion_tokens(events: bytes) -> int:
    """Returns the count in the usage event that ends a chat's stream."""
    try:
        return int(json.loads(events.rsplit(b"data: ", 2)[1])["usage"]["completion_tokens"])
    except (LookupError, TypeError, ValueError):
        raise Failure(f"the stream ended with {events[-200:]!r}") from None


async def chats(target: Target, clients: int, prompt_words: int, tokens: range) -> list[Request]:
    """Streams chats whose lengths come in the same order for every proxy."""
    lengths = random.Random(1)

    async def send(_: int) -> None:
        limit = lengths.choice(tokens)
        body = {
            "model": target.model,
            "messages": [{"role": "user", "content": "sea " * prompt_words}],
            "max_tokens": limit,
            "stream": True,
            "stream_options": {"include_usage": True},
        }
        async with session.post(f"http://{target.http}/v1/chat/completions", json=body) as response:
            expect_tokens(completion_tokens(await response.read()), limit)

    async with http_session() as session:
        return await closed_loop(target, clients, send)


async def perf_analyzer(target: Target, concurrency: int) -> list[Request]:
    """Runs perf_analyzer over gRPC. It exports nothing after an error, so that counts as one failure and no success."""
    installation = TOOLS / "perf-analyzer"
    libraries = next(installation.glob("lib/*/site-packages/nvidia/cuda_runtime/lib"))
    export = Path(f"{target.grpc}.export.json")
    # It stops after three stable windows, each of which lasts 1.2 intervals.
    interval = round(1000 * target.seconds / 3 / 1.2)
    command = [
        *(str(installation / "bin/perf_analyzer"), "-m", target.model, "-i", "grpc", "-u", target.grpc, "--async"),
        *("--concurrency-range", str(concurrency), "--profile-export-file", str(export)),
        *("--measurement-interval", str(interval), "--stability-percentage", "100000", "--max-trials", "3"),
    ]
    environment = os.environ | {"LD_LIBRARY_PATH": str(libraries)}
    await target.sleep_until(0)
    try:
        subprocess.run(
            command,
            env=environment,
            timeout=target.seconds + STUCK_SECONDS,
            check=True,
            capture_output=True,
            preexec_fn=die_with_parent,
        )
    except (subprocess.CalledProcessError, subprocess.TimeoutExpired) as error:
        cause = error.stderr.decode().strip().rpartition("\n")[2] if error.stderr else error
        return [Request(0, min(target.elapsed(), target.seconds), f"perf_analyzer: {cause}")]
    records = json.loads(export.read_text())["experiments"][0]["requests"]
    first = min(record["timestamp"] for record in records)
    return [
        Request((record["timestamp"] - first) / 1e9, (record["response_timestamps"][-1] - first) / 1e9)
        for record in records
    ]
