"""The protocol between suite.py and the client programs, and inputs that they share.

A client reads a target as JSON from standard input, runs its cases against it, and prints
one JSON line for each: {"case": name, "value": ...} or {"case": name, "error": ...}.
A case must fail when sent directly to the engine if and only if its name starts with "error".
"""

import json
import random
import re
import sys
import time
import urllib.request
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

SIZES = {"1 kB": 1_000, "70 kB": 70_000, "1 MB": 1_000_000, "10 MB": 10_000_000}
NON_LATIN = "Да 東京 لا 🧭"
TIMEOUT = 60
HELLO = [{"role": "user", "content": "Hello"}]
CITY = {"type": "object", "properties": {"city": {"enum": ["東京"]}}, "required": ["city"]}
# The engines' extensions that force the output. Several of these characters span tokens.
SAY_NON_LATIN: dict[str, dict[str, Any]] = {
    "llama.cpp": {"grammar": f'root ::= "{NON_LATIN}"'},
    "vllm": {"structured_outputs": {"choice": [NON_LATIN]}},
}
# llama-server ignores the model's name.
UNKNOWN_MODEL = {"llama.cpp": "unknown model", "vllm": "error: unknown model"}
ENDLESS = {"ignore_eos": True, "max_tokens": 4000}

Cases = dict[str, Callable[[], Any]]


@dataclass
class Target:
    """The addresses of the engines on one path, direct or through Rhumb."""

    path: str
    engine: str  # "llama.cpp" or "vllm"
    key: str
    headers: dict[str, str]  # for requests to url
    only: str  # selects the cases whose names contain it
    model: str
    url: str  # serves model
    reranker: str
    triton_http: list[str]  # one for each agent
    triton_grpc: list[str]
    pods: list[str]  # always direct, for observing the engines
    triton_pods: list[str]  # empty without Triton


def read_target() -> Target:
    return Target(**json.load(sys.stdin))


def padding(size: int) -> str:
    """Returns reproducible text that compresses to about half of its size."""
    return random.Random(size).randbytes(size // 2).hex()


def padded_hello(size: int) -> list[dict[str, str]]:
    """Returns large messages with a short prompt: the chat template ignores the name."""
    return [HELLO[0] | {"name": padding(size)}]


def fetch_json(url: str, body: Any = None) -> Any:
    data = None if body is None else json.dumps(body).encode()
    with urllib.request.urlopen(url, data, TIMEOUT) as response:
        return json.load(response)


def fetch_text(url: str) -> str:
    with urllib.request.urlopen(url, timeout=TIMEOUT) as response:
        return str(response.read(), "utf-8")


def count_generating(target: Target) -> int:
    if target.engine == "vllm":
        metrics = "".join(fetch_text(pod + "/metrics") for pod in target.pods)
        return sum(map(int, re.findall(r"^vllm:num_requests_running\S* (\d+)", metrics, re.MULTILINE)))
    return sum(slot["is_processing"] for pod in target.pods for slot in fetch_json(pod + "/slots"))


def wait_until_idle(count_active: Callable[[], int]) -> str:
    """Fails unless the engines stop working on a canceled request."""
    # llama-server looks for a closed connection only after a second without any result, including that of a poll.
    for pause in (0.3, 1.5, 1.5, 1.5, 2.5, 2.5):
        time.sleep(pause)
        if count_active() == 0:
            return "the engine stopped"
    raise AssertionError("the engine is still working on a canceled request")


def run(target: Target, cases: Cases, describe: Callable[[Exception], dict[str, Any] | None]) -> None:
    """Runs the cases. describe returns the details of a server's error, and None for other exceptions."""
    for name, case in cases.items():
        if target.only not in name:
            continue
        try:
            result = {"value": case()}
        except Exception as error:
            result = {"error": {"class": type(error).__name__} | (describe(error) or {"exception": str(error)})}
        print(json.dumps({"case": name} | result, default=lambda model: model.to_dict(warnings=False)), flush=True)
