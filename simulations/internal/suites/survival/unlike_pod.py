"""A stand-in for vLLM with its own speed and adapters. Arguments: HOST SLOTS SLOWDOWN [ADAPTER...]."""

import asyncio
import sys
from collections.abc import Sequence
from typing import Any

from aiohttp import web

from benchmarks.parity.vllm_standin import MODEL, Generation, Scheduler, Server
from harness.fleet import POD_PORT


class ScaledScheduler(Scheduler):
    def __init__(self, slots: int, slowdown: float) -> None:
        super().__init__(slots)
        self.slowdown = slowdown

    def schedule(self) -> tuple[list[Generation], float]:
        batch, seconds = super().schedule()
        return batch, seconds * self.slowdown


class AdapterServer(Server):
    def __init__(self, scheduler: Scheduler, adapters: Sequence[str]) -> None:
        super().__init__(scheduler)
        self.parents = {MODEL: None} | dict.fromkeys(adapters, MODEL)

    async def models(self, _: Any) -> Any:
        cards = [
            {"id": name, "object": "model", "owned_by": "vllm", "root": name, "parent": parent}
            for name, parent in self.parents.items()
        ]
        return web.json_response({"object": "list", "data": cards})

    async def chat(self, request: Any) -> Any:
        if (model := (await request.json())["model"]) not in self.parents:
            return web.json_response({"error": {"message": f"The model `{model}` does not exist."}}, status=404)
        return await super().chat(request)


async def serve(host: str, slots: str, slowdown: str, *adapters: str) -> None:
    server = AdapterServer(ScaledScheduler(int(slots), float(slowdown)), adapters)
    application = web.Application()
    application.router.add_get("/health", server.health)
    application.router.add_get("/metrics", server.metrics)
    application.router.add_get("/v1/models", server.models)
    application.router.add_post("/v1/chat/completions", server.chat)
    runner = web.AppRunner(application, access_log=None, handler_cancellation=True)
    await runner.setup()
    await web.TCPSite(runner, host, POD_PORT).start()
    await server.scheduler.run()


if __name__ == "__main__":
    asyncio.run(serve(*sys.argv[1:]))
