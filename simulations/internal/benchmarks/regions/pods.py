"""Serves the modelled pods of a region. Arguments: REGION SEQUENCES HOST..."""

import asyncio
import sys
from functools import partial
from typing import Any

from aiohttp import web

from benchmarks.regions.loads import CACHE_TOKENS
from benchmarks.routing.engine import TOKENS_PER_WORD, WORD_BYTES
from suites.caches.engine import BLOCK_TOKENS
from suites.caches.modelled_pods import Pod
from suites.caches.scheduler import Size


async def render(request: Any) -> Any:
    """Returns a chat's tokens to vllm-router. An even sample is enough to match prefixes, and saves CPU time."""
    body = await request.json()
    text = "".join(message["content"] for message in body["messages"]).encode()
    words = memoryview(text)[: len(text) - len(text) % WORD_BYTES].cast("I")
    return web.json_response({"token_ids": words[::TOKENS_PER_WORD].tolist()})


async def slow_down(pod: Pod, request: Any) -> Any:
    pod.scheduler.slowdown = int(await request.text())
    return web.Response()


async def serve(region: str, sequences: str, *hosts: str) -> None:
    async with asyncio.TaskGroup() as tasks:
        for host in hosts:
            pod = Pod(Size(CACHE_TOKENS // BLOCK_TOKENS, int(sequences)))
            pod.labels["region"] = region
            pod.application.router.add_post("/v1/chat/completions/render", render)
            pod.application.router.add_post("/slowdown", partial(slow_down, pod))
            tasks.create_task(pod.serve(host))


if __name__ == "__main__":
    asyncio.run(serve(*sys.argv[1:]))
