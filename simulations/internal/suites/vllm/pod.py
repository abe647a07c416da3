"""Starts and observes real vLLM servers."""

import json
import urllib.request
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from harness.fleet import POD_PORT, TOOLS, Fleet, Process, http_url
from harness.observe import find_child, sum_metric
from suites.vllm import launcher

WEIGHTS = TOOLS / "weights"
STARTUP_SECONDS = 600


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
        log = self.fleet.folder / f"{self.name}.log"
        self.fleet.processes[self.name] = launcher.start(arguments, environment, log)

    def wait_until_ready(self) -> None:
        self.fleet.wait_for(self.url + "/health", seconds=STARTUP_SECONDS)

    def stop(self) -> None:
        if self.started_with:
            self.fleet.kill(self.name)
            self.started_with = None

    def engine_core(self) -> int:
        """Returns the process ID of the scheduler and worker, which is a child of the API server."""
        return find_child(self.process, "EngineCore")

    def post(self, path: str, body: Any = None) -> None:
        request = urllib.request.Request(
            self.url + path, json.dumps(body).encode(), {"Content-Type": "application/json"}
        )
        urllib.request.urlopen(request, timeout=60).close()

    def metric(self, name: str) -> float:
        return sum_metric(self.url, rf"vllm:{name}\{{")

    def running(self) -> float:
        return self.metric("num_requests_running")
