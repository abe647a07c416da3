"""Starts and observes real vLLM servers."""

import json
import re
import time
import urllib.request
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from fleet import POD_PORT, TOOLS, Failure, Fleet, Process, http_url
from vllm_suite.launcher import Command

WEIGHTS = TOOLS / "weights"
STARTUP_SECONDS = 600


def wait_until(condition: Callable[[], Any], what: str, seconds: float = 60) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            raise Failure(f"waited {seconds} s until {what}")
        time.sleep(0.2)


def sum_metric(url: str, series: str) -> float:
    """Adds the samples of a metrics page whose name and labels start with the regular expression series."""
    with urllib.request.urlopen(url + "/metrics", timeout=30) as response:
        page = response.read().decode()
    return sum(map(float, re.findall(rf"^{series}.* (\S+)$", page, re.MULTILINE)))


class Pod:
    """A vLLM server at a fixed address. It can be started again, with other flags."""

    def __init__(self, fleet: Fleet, name: str, host: str, model: str, weights: Path = WEIGHTS) -> None:
        self.fleet = fleet
        self.name = name
        self.host = host
        self.model = model
        self.weights = weights
        self.url = http_url(host, POD_PORT)
        self.config: dict[str, Any] = {"name": name, "openai": f"{host}:{POD_PORT}", "models": [model]}
        self.started_with: tuple[Sequence[str], dict[str, str]] | None = None

    @property
    def process(self) -> Process:
        return self.fleet.processes[self.name]

    def start(self, flags: Sequence[str], environment: dict[str, str]) -> None:
        """Starts the server without waiting for it, unless it already runs with these settings."""
        if self.started_with == (flags, environment):
            return
        self.stop()
        self.started_with = (flags, environment)
        arguments = (
            *("serve", str(self.weights), "--served-model-name", self.model),
            *("--host", self.host, "--port", str(POD_PORT), "--dtype", "float32", "--enforce-eager", *flags),
        )
        self.fleet.processes[self.name] = Command(arguments, environment, self.fleet.folder / f"{self.name}.log")

    def wait_until_ready(self) -> None:
        self.fleet.wait_for(self.url + "/health", seconds=STARTUP_SECONDS)

    def stop(self) -> None:
        if self.started_with:
            self.fleet.kill(self.name)
            self.started_with = None

    def engine_core(self) -> int:
        """Returns the process ID of the scheduler and worker, which is a child of the API server."""
        for children in Path(f"/proc/{self.process.pid}/task").glob("*/children"):
            for child in children.read_text().split():
                if "EngineCore" in Path(f"/proc/{child}/cmdline").read_text():
                    return int(child)
        raise Failure(f"{self.name} has no EngineCore process")

    def post(self, path: str, body: Any = None) -> None:
        request = urllib.request.Request(
            self.url + path, json.dumps(body).encode(), {"Content-Type": "application/json"}
        )
        urllib.request.urlopen(request, timeout=60).close()

    def metric(self, name: str) -> float:
        return sum_metric(self.url, rf"vllm:{name}\{{")

    def running(self) -> float:
        return self.metric("num_requests_running")
