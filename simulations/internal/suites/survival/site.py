"""Three untuned regions and a director, with the commands of their operator."""

import subprocess
from collections.abc import Sequence
from typing import Any

from harness.fleet import ADMIN_PORT, HTTP_PORT, Failure, Fleet, get_json
from suites.survival.engines import Engine

REGIONS = ("east", "north", "west")
LOCATION = "aws/eu-west-1"  # of them all, since loopback has no distance
EXIT_FAILED = 1


class Site:
    def __init__(self, fleet: Fleet, engine: Engine) -> None:
        self.fleet = fleet
        self.engine = engine
        self.pods: dict[str, list[dict[str, Any]]] = {}
        fleet.keygen("operator", "alice")
        fleet.start_directors(1)
        self.admin = f"{fleet.directors[0]}:{ADMIN_PORT}"
        self.resize(engine.pods)

    def host(self, region: str, number: int) -> str:
        return self.fleet.host(1 + REGIONS.index(region), number)

    def gateway(self, region: str) -> str:
        return f"{self.host(region, 1)}:{HTTP_PORT}"

    def kill(self, region: str) -> None:
        self.fleet.kill(*(name for name in self.fleet.processes if name.startswith(region)))

    def resize(self, counts: Sequence[int]) -> None:
        for region, count in zip(REGIONS, counts, strict=True):
            self.kill(region)
            hosts = {f"{region}-pod-{n}": self.host(region, 10 + n) for n in range(count)}
            self.pods[region] = [self.engine.start(self.fleet, name, host) for name, host in hosts.items()]
        self.restart()

    def restart(self) -> None:
        """Kills and starts the director and the agents."""
        self.fleet.kill(*(name for name in self.fleet.processes if "-pod-" not in name))
        self.fleet.start("ns1", self.fleet.rhumb, "director", "--config", "ns1.yaml")
        for region, pods in self.pods.items():
            self.fleet.start_region(region, LOCATION, [self.host(region, 1)], pods, state_file=f"{region}.state")
        self.fleet.wait_for_routes(self.engine.model, len(REGIONS))

    def drill(self, *args: str) -> str:
        """Runs rhumb drill, and returns its output."""
        command = [str(self.fleet.rhumb), "drill", *args]
        done = subprocess.run(command, cwd=self.fleet.folder, capture_output=True, text=True, check=False)
        with (self.fleet.folder / "commands.log").open("a") as log:
            log.write(f"$ rhumb drill {' '.join(args)}\n{done.stderr}{done.stdout}\n")
        if done.returncode > EXIT_FAILED or not done.stdout:
            raise Failure(f"rhumb drill {args[0]}: {done.stderr}")
        return done.stdout

    def what_if(self) -> str:
        loss = get_json(f"http://{self.admin}/api/v1/whatif?region={REGIONS[0]}")["models"][0]["loss"]
        if "unproven" in loss:
            return "unproven"
        return "survives" if loss["survives"] else "fails"
