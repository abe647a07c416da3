"""Serves chats from the model of scheduler.py, with vLLM's metrics. The arguments are the pods' hosts."""

import asyncio
import contextlib
import sys
from collections.abc import Iterator
from typing import Any

from aiohttp import web

from benchmarks.parity.vllm_standin import MODEL, complete, stream
from benchmarks.routing.engine import WORD_BYTES
from harness.fleet import POD_PORT
from plaincpu.pace import Pace
from suites.caches.engine import BLOCK_TOKENS, CONTEXT_TOKENS
from suites.caches.scheduler import DEFAULT_SIZE, Request, Scheduler, Size

BLOCK_BYTES = BLOCK_TOKENS * WORD_BYTES
MAX_BODY_BYTES = 2 * CONTEXT_TOKENS * WORD_BYTES
CACHE_LABELS = f'block_size="{BLOCK_TOKENS}",enable_prefix_caching="True",engine="0"'


def hash_blocks(text: str) -> Iterator[int]:
    prefix = 0
    for end in range(BLOCK_BYTES, len(text) + 1, BLOCK_BYTES):
        prefix = hash((prefix, text[end - BLOCK_BYTES : end]))
        yield prefix


def format_metric(kind: str, name: str, value: float, labels: str = f'engine="0",model_name="{MODEL}"') -> str:
    return f"# TYPE vllm:{name} {kind}\nvllm:{name}{{{labels}}} {value}\n"


class Pod:
    def __init__(self, size: Size = DEFAULT_SIZE) -> None:
        self.scheduler = Scheduler(size)
        self.labels: dict[str, str] = {}  # added to each response's usage
        self.application = web.Application(client_max_size=MAX_BODY_BYTES)

    async def health(self, _: Any) -> Any:
        return web.Response()

    async def models(self, _: Any) -> Any:
        card = {"id": MODEL, "object": "model", "owned_by": "vllm", "root": MODEL, "max_model_len": CONTEXT_TOKENS}
        return web.json_response({"object": "list", "data": [card]})

    async def metrics(self, _: Any) -> Any:
        blocks = self.scheduler.size.blocks
        metrics = [
            format_metric("gauge", "num_requests_running", len(self.scheduler.running)),
            format_metric("gauge", "num_requests_waiting", len(self.scheduler.waiting)),
            format_metric("gauge", "kv_cache_usage_perc", 1 - self.scheduler.memory.free / blocks),
            format_metric("gauge", "cache_config_info", 1, f'{CACHE_LABELS},num_gpu_blocks="{blocks}"'),
            *(format_metric("counter", f"{name}_total", total) for name, total in self.scheduler.totals.items()),
        ]
        return web.Response(text="".join(metrics))

    async def chat(self, http_request: Any) -> Any:
        body = await http_request.json()
        text = "".join(message["content"] for message in body["messages"])
        request = Request(1 + len(text) // WORD_BYTES, body["max_tokens"], blocks=list(hash_blocks(text)))
        request.labels = self.labels
        response = web.StreamResponse(headers={"Content-Type": "text/event-stream"})
        self.scheduler.add(request)
        try:
            if not body.get("stream"):
                return await complete(request)
            with contextlib.suppress(ConnectionError):
                await response.prepare(http_request)
                await stream(response, request, body.get("stream_options") or {})
            return response
        finally:
            self.scheduler.remove(request)

    async def serve(self, host: str) -> None:
        self.application.router.add_get("/health", self.health)
        self.application.router.add_get("/metrics", self.metrics)
        self.application.router.add_get("/v1/models", self.models)
        self.application.router.add_post("/v1/chat/completions", self.chat)
        runner = web.AppRunner(self.application, access_log=None, handler_cancellation=True)
        await runner.setup()
        await web.TCPSite(runner, host, POD_PORT).start()
        await self.scheduler.run(Pace.from_environment())


async def serve(hosts: list[str]) -> None:
    await asyncio.gather(*(Pod().serve(host) for host in hosts))


if __name__ == "__main__":
    asyncio.run(serve(sys.argv[1:]))
