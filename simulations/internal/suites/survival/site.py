"""Three untuned regions and a director, with the commands of their operator."""

import os
import subprocess
from collections.abc import Collection, Sequence
from typing import Any

from harness.fleet import ADMIN_PORT, HTTP_PORT, Failure, Fleet, get_json
from harness.launch import Directors, Region, launch
from suites.survival.engines import Engine

REGIONS = ("east", "north", "west")
DIRECTOR = Directors()
EXIT_CODES = {"survives": 0, "fails": 1, "unproven": 3}


def verdict_of(loss: Any) -> str:
    """Returns What if's verdict on a loss, or "close" if it leaves that to a drill alone."""
    if loss.get("commands", [""])[0].startswith("rhumb drill export"):
        return "close"
    if "unproven" in loss:
        return "unproven"
    return "survives" if loss["survives"] else "fails"


class Site:
    def __init__(self, fleet: Fleet, engine: Engine) -> None:
        self.fleet = fleet
        self.engine = engine
        self.pods: dict[str, list[dict[str, Any]]] = {}
        fleet.keygen("operator", "alice")
        self.admin = f"{DIRECTOR.hosts(fleet)['ns1']}:{ADMIN_PORT}"
        (fleet.folder / "rhumb").symlink_to(fleet.rhumb)
        path = f"{fleet.folder}:{os.environ['PATH']}"
        self.environment = os.environ | {"PATH": path, "RHUMB_ADMIN": self.admin, "RHUMB_OPERATOR": "alice"}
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
        regions = (
            Region(
                name,
                [self.host(name, 1)],
                pods,
                settings={"state_file": f"{name}.state"},
                discovers_models=self.engine.has_adapters,  # a configured list of models would hide them
            )
            for name, pods in self.pods.items()
        )
        launch(self.fleet, DIRECTOR, *regions)
        self.fleet.wait_for(f"http://{self.admin}/api/v1/overview", self.has_all_pods)

    def has_all_pods(self, overview: Any) -> bool:
        """Reports whether the director has heard of every pod. A region has a route from its first pod on."""
        heard = {
            region["id"]: model["pods_taking"]
            for region in overview["regions"]
            for model in region["models"]
            if model["name"] == self.engine.model
        }
        return heard == {region: len(pods) for region, pods in self.pods.items()}

    def run(self, *command: str, statuses: Collection[int] = (0,)) -> str:
        """Runs one of the operator's commands, and returns its output."""
        done = subprocess.run(
            command, cwd=self.fleet.folder, env=self.environment, capture_output=True, text=True, check=False
        )
        with (self.fleet.folder / "commands.log").open("a") as log:
            log.write(f"$ {' '.join(command)}\n{done.stderr}{done.stdout}\n")
        if done.returncode not in statuses or not done.stdout:
            raise Failure(f"{' '.join(command)}: {done.stderr}")
        return done.stdout

    def drill(self, *args: str) -> str:
        """Runs rhumb drill. A simulation yields the CPU to the fleets that are being timed."""
        nice = () if "--target" in args or args[0] == "load" else ("nice", "-n", "19")
        return self.run(*nice, "rhumb", "drill", *args, statuses=EXIT_CODES.values())

    def what_if(self, region: str = REGIONS[0], model: str = "") -> str:
        models = get_json(f"http://{self.admin}/api/v1/whatif?region={region}")["models"]
        (loss,) = (found["loss"] for found in models if found["model"] == (model or self.engine.model))
        return verdict_of(loss)
