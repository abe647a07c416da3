"""What the suite needs from every kind of engine."""

import abc
from dataclasses import dataclass
from pathlib import Path

from harness.fleet import POD_PORT, Fleet, Process, http_url
from suites.backends.prompts import SHORTEST_PROMPT

STARTUP_SECONDS = 900


@dataclass(frozen=True)
class Generations:
    """The generations that an engine has begun, according to its own log."""

    requests: int
    probes: int

    @staticmethod
    def of_prompts(lengths: list[int]) -> "Generations":
        requests = sum(length >= SHORTEST_PROMPT for length in lengths)
        return Generations(requests, len(lengths) - requests)


class Pod(abc.ABC):
    """A server at a fixed address, which computes on one thread."""

    ready_path: str  # succeeds once the server is ready, and generates nothing
    stop_seconds = 0.3  # how long a throttle may stop the worker without making it miss a probe

    def __init__(self, fleet: Fleet, name: str, host: str) -> None:
        self.fleet = fleet
        self.name = name
        self.host = host
        self.url = http_url(host, POD_PORT)

    @property
    def process(self) -> Process:
        return self.fleet.processes[self.name]

    @property
    def log(self) -> Path:
        return self.fleet.folder / f"{self.name}.log"

    @abc.abstractmethod
    def start(self) -> None:
        """Starts the server without waiting for it."""

    @abc.abstractmethod
    def generations(self) -> Generations: ...

    def wait_until_ready(self) -> None:
        self.fleet.wait_for(self.url + self.ready_path, seconds=STARTUP_SECONDS)

    def worker(self) -> int:
        """Returns the ID of the process that computes."""
        return self.process.pid

    def read_log(self) -> str:
        return self.log.read_text(errors="replace")
