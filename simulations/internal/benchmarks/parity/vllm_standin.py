"""A stand-in for vLLM on a GPU: continuous batching, chunked prefill and vLLM's gauges. Arguments: HOST SLOTS.

Steps follow a schedule, so a busy machine does not change the capacity. An event carries many tokens to save CPU.
"""

import asyncio
import contextlib
import json
import sys
import time
from dataclasses import dataclass, field
from typing import Any

from aiohttp import web

from harness.fleet import POD_PORT

MODEL = "chat"
TOKEN = " ~"
TOKENS_PER_EVENT = 25
PREFILL_TOKENS_PER_STEP = 2048
CACHE_TOKENS_PER_SLOT = 4096
STEP_SECONDS = 0.03
SECONDS_PER_SEQUENCE = 0.0001
SECONDS_PER_PROMPT_TOKEN = 0.000025


@dataclass(eq=False)
class Generation:
    prompt: int
    limit: int
    prefilled: int = 0
    generated: int = 0
    progress: asyncio.Queue[int] = field(default_factory=asyncio.Queue)  # values of generated, one per event

    def usage(self, generated: int) -> dict[str, object]:
        return {"prompt_tokens": self.prompt, "completion_tokens": generated, "total_tokens": self.prompt + generated}


class Scheduler:
    def __init__(self, slots: int) -> None:
        self.slots = slots
        self.generations: list[Generation] = []  # in order of arrival
        self.generated = 0
        self.metrics: dict[str, float] = {}

    def remove(self, generation: Generation) -> None:
        if generation in self.generations:
            self.generations.remove(generation)

    def schedule(self) -> tuple[list[Generation], float]:
        """Returns the next step's batch and duration. A request waits for a slot and for the prompts before it."""
        prefilled = 0
        for generation in self.generations[: self.slots]:
            chunk = min(generation.prompt - generation.prefilled, PREFILL_TOKENS_PER_STEP - prefilled)
            generation.prefilled += chunk
            prefilled += chunk
        batch = [generation for generation in self.generations if generation.prefilled]
        return batch, STEP_SECONDS + len(batch) * SECONDS_PER_SEQUENCE + prefilled * SECONDS_PER_PROMPT_TOKEN

    def decode(self, generation: Generation) -> None:
        self.generated += 1
        generation.generated += 1
        finished = generation.generated >= generation.limit
        if finished or generation.generated % TOKENS_PER_EVENT == 1:
            generation.progress.put_nowait(generation.generated)
        if finished:
            self.remove(generation)

    async def run(self) -> None:
        clock = time.monotonic()
        while True:
            batch, seconds = self.schedule()
            cached = sum(generation.prefilled + generation.generated for generation in batch)
            self.metrics = {
                "num_requests_running": len(batch),
                "num_requests_waiting": len(self.generations) - len(batch),
                "kv_cache_usage_perc": cached / (self.slots * CACHE_TOKENS_PER_SLOT),
                "generation_tokens_total": self.generated,
            }
            clock += seconds
            await asyncio.sleep(clock - time.monotonic())
            for generation in batch:
                if generation.prefilled == generation.prompt:
                    self.decode(generation)


def completion(kind: str, **fields: Any) -> dict[str, Any]:
    return {"id": "chatcmpl-1", "object": kind, "created": 1, "model": MODEL, **fields}


def choices(key: str, tokens: int, finished: bool) -> list[dict[str, Any]]:
    message = {"role": "assistant", "content": TOKEN * tokens}
    return [{"index": 0, key: message, "finish_reason": "length" if finished else None}]


def event(**fields: Any) -> bytes:
    return f"data: {json.dumps(completion('chat.completion.chunk', **fields))}\n\n".encode()


async def stream(response: Any, generation: Generation, options: dict[str, bool]) -> None:
    sent = 0
    while sent < generation.limit:
        generated = await generation.progress.get()
        usage = {"usage": generation.usage(generated)} if options.get("continuous_usage_stats") else {}
        await response.write(event(choices=choices("delta", generated - sent, generated == generation.limit), **usage))
        sent = generated
    total = event(choices=[], usage=generation.usage(sent)) if options.get("include_usage") else b""
    await response.write_eof(total + b"data: [DONE]\n\n")


async def complete(generation: Generation) -> Any:
    while (tokens := await generation.progress.get()) < generation.limit:
        pass
    fields = {"choices": choices("message", tokens, True), "usage": generation.usage(tokens)}
    return web.json_response(completion("chat.completion", **fields))


class Server:
    def __init__(self, scheduler: Scheduler) -> None:
        self.scheduler = scheduler

    async def health(self, _: Any) -> Any:
        return web.Response()

    async def models(self, _: Any) -> Any:
        card = {"id": MODEL, "object": "model", "owned_by": "vllm", "root": MODEL, "parent": None}
        return web.json_response({"object": "list", "data": [card]})

    async def metrics(self, _: Any) -> Any:
        text = ""
        for name, value in self.scheduler.metrics.items():
            text += f"# TYPE vllm:{name} {'counter' if name.endswith('_total') else 'gauge'}\n"
            text += f'vllm:{name}{{engine="0",model_name="{MODEL}"}} {value}\n'
        return web.Response(text=text)

    async def chat(self, request: Any) -> Any:
        body = await request.json()
        prompt = sum(1 + len(message["content"].split()) for message in body["messages"])
        generation = Generation(prompt, body.get("max_tokens", 16))
        self.scheduler.generations.append(generation)
        try:
            if body.get("stream"):
                response = web.StreamResponse(headers={"Content-Type": "text/event-stream"})
                with contextlib.suppress(ConnectionError):
                    await response.prepare(request)
                    await stream(response, generation, body.get("stream_options") or {})
                return response
            return await complete(generation)
        finally:
            self.scheduler.remove(generation)


async def serve(host: str, slots: int) -> None:
    server = Server(Scheduler(slots))
    application = web.Application()
    application.router.add_get("/health", server.health)
    application.router.add_get("/metrics", server.metrics)
    application.router.add_get("/v1/models", server.models)
    application.router.add_post("/v1/chat/completions", server.chat)
    runner = web.AppRunner(application, access_log=None, handler_cancellation=True)
    await runner.setup()
    await web.TCPSite(runner, host, POD_PORT, backlog=2048).start()
    await server.scheduler.run()


if __name__ == "__main__":
    asyncio.run(serve(sys.argv[1], int(sys.argv[2])))
