"""The kinds of pods, and their requests."""

import random
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness.fleet import POD_PORT, TOOLS, TRITON_METRICS_PORT, Fleet


@dataclass(frozen=True)
class Engine:
    model: str
    path: str
    body: Callable[[random.Random], dict[str, Any]]
    start: Callable[[Fleet, str, str], dict[str, Any]]
    slots: int  # which Rhumb is not told
    pods: tuple[int, ...]
    has_adapters: bool = False
    # The flags that make the chats of rhumb drill load like the body. Without them, it gets a body from a file.
    load_flags: tuple[str, ...] = ()


def chat(rng: random.Random) -> dict[str, Any]:
    messages = [{"role": "user", "content": " ".join(rng.choices(("red", "green", "blue"), k=rng.randint(5, 30)))}]
    return {"model": "chat", "messages": messages, "max_tokens": rng.randint(30, 70), "stream": True}


CHAT_FLAGS = ("--prompt-tokens", "18", "--output-tokens", "50")


def short_completion(rng: random.Random) -> dict[str, Any]:
    """A real model has so little CPU that chats would be too few for a median, and queue by chance."""
    return {"model": "chat", "prompt": "Once upon a time", "max_tokens": rng.randint(1, 3), "stream": True}


def tensor(_: random.Random) -> dict[str, Any]:
    return {"inputs": [{"name": "text_input", "datatype": "BYTES", "shape": [1], "data": ["x"]}]}


def start_stand_in(fleet: Fleet, name: str, host: str) -> dict[str, Any]:
    fleet.start(name, sys.executable, "-m", "benchmarks.parity.vllm_standin", host, str(ENGINES["stand-in"].slots))
    return {"name": name, "openai": f"{host}:{POD_PORT}", "models": ["chat"]}


def start_triton(fleet: Fleet, name: str, host: str) -> dict[str, Any]:
    return fleet.start_triton(name, host, ["slow"], metrics=True) | {"metrics": f"{host}:{TRITON_METRICS_PORT}"}


def start_llama(fleet: Fleet, name: str, host: str) -> dict[str, Any]:
    flags = ("--model", str(TOOLS / "quantized/shallow.gguf"), "--parallel", "4", "--ignore-eos")
    pace = fleet.folder / f"{name}-pace.so"
    subprocess.run(["gcc", "-shared", "-fPIC", "-o", pace, Path(__file__).with_name("pace.c"), "-ldl"], check=True)
    return fleet.start_llama(name, host, "chat", *flags, preload=pace)


ENGINES: dict[str, Engine] = {
    "stand-in": Engine("chat", "/v1/chat/completions", chat, start_stand_in, 8, pods=(3, 2, 2), load_flags=CHAT_FLAGS),
    "llama-server": Engine("chat", "/v1/completions", short_completion, start_llama, slots=4, pods=(1, 1, 1)),
    "triton": Engine("slow", "/v2/models/slow/infer", tensor, start_triton, slots=2, pods=(1, 1, 1)),
}
