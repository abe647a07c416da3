"""A lane is one way to route one load, with machines and pods of its own."""

import os
import sys
import urllib.request
from abc import ABC, abstractmethod

from benchmarks.regions.loads import CACHE_TOKENS, CHAT_SEQUENCES
from benchmarks.regions.network import Network
from benchmarks.regions.situations import REGIONS, Situation
from benchmarks.routing import engine
from harness.fleet import HARNESS, POD_PORT, Fleet, http_url
from harness.machines import ZONE, inside
from suites.vllm.launcher import PLUGIN

POD_ENVIRONMENT = (
    f"PYTHONPATH={HARNESS.parent}{os.pathsep}{PLUGIN}",
    f"PLAINCPU_STEP_SECONDS={engine.EMPTY_STEP_SECONDS}",
    f"PLAINCPU_TOKEN_SECONDS={engine.PREFILL_SECONDS / engine.TOKENS_PER_WORD}",
    f"PLAINCPU_CONTEXT_SECONDS={(engine.FULL_STEP_SECONDS - engine.EMPTY_STEP_SECONDS) / CACHE_TOKENS}",
)


class Lane(ABC):
    url = http_url(ZONE)

    def __init__(self, fleet: Fleet, network: Network, situation: Situation, router: str, load: str) -> None:
        self.fleet = fleet
        self.situation = situation
        self.router = router
        self.load = load
        self.name = f"{load}-{router}"
        # A region has a machine for each gateway. The first also has the pods.
        self.machines = {
            region: [network.add(f"{self.name}-{region}-{number}", region) for number in range(1, count + 1)]
            for region, count in zip(REGIONS, situation.gateways, strict=True)
        }

    def pod_hosts(self, region: str) -> list[str]:
        count = self.situation.pods[REGIONS.index(region)]
        return [f"{self.machines[region][0].subnet}.{101 + number}" for number in range(count)]

    def pod_urls(self, *regions: str) -> list[str]:
        return [http_url(host, POD_PORT) for region in regions for host in self.pod_hosts(region)]

    def start_pods(self, region: str) -> None:
        machine = self.machines[region][0]
        sequences = CHAT_SEQUENCES if self.load == "chats" else engine.SEQUENCES
        command = (sys.executable, "-m", "benchmarks.regions.pods", region, str(sequences), *self.pod_hosts(region))
        with inside(machine.name):
            self.fleet.start(f"{machine.name}-pods", "env", *POD_ENVIRONMENT, *command)

    def wait_for_pods(self, region: str) -> None:
        with inside(self.machines[region][0].name):
            for url in self.pod_urls(region):
                self.fleet.wait_for(url + "/health")

    def slow_pods(self, region: str, factor: int) -> None:
        with inside(self.machines[region][0].name):
            for url in self.pod_urls(region):
                urllib.request.urlopen(url + "/slowdown", str(factor).encode(), timeout=10).close()

    def kill(self, region: str) -> None:
        self.fleet.kill(*(name for name in self.fleet.processes if name.startswith(f"{self.name}-{region}-")))

    def start(self) -> None:
        for region in REGIONS:
            self.start_routers(region)

    @abstractmethod
    def start_routers(self, region: str) -> None: ...

    @abstractmethod
    def set_drained(self, region: str, *, drained: bool) -> None: ...

    @abstractmethod
    def route(self, home: str, seconds: float) -> dict[str, object]:
        """Returns racereplay's route for a region's clients, in a run of the given length."""
