"""Runs a Rhumb fleet as its tutorial does, with a director in each region."""

import re
import shutil
import subprocess
from pathlib import Path

from benchmarks.regions.lane import Lane
from benchmarks.regions.network import Machine, nearest_regions
from benchmarks.regions.situations import CENTRAL_REGION, REGIONS
from harness.fleet import STARTUP_SECONDS, Failure
from harness.machines import ZONE
from harness.observe import wait_until

LOCATIONS = {"us": "aws/us-east-1", "eu": "aws/eu-west-1", "tokyo": "aws/ap-northeast-1"}
AGENT_GOSSIP_PORT = 7947


class FleetLane(Lane):
    url = f"https://{ZONE}"
    binary: Path
    settings: tuple[str, ...] = ()  # environment variables

    @property
    def operator(self) -> Machine:
        return self.machines[CENTRAL_REGION][0]

    @property
    def keys(self) -> Path:
        return self.home(self.operator) / "fleet/keys"

    def home(self, machine: Machine) -> Path:
        return self.fleet.folder / machine.name

    def command(self, machine: Machine, *args: str) -> list[str]:
        home = self.home(machine)
        environment = ("env", f"--chdir={home}", f"RHUMB_HOME={home}", *self.settings)
        return ["ip", "netns", "exec", machine.name, *environment, str(self.binary), *args]

    def run(self, machine: Machine, *args: str) -> None:
        done = subprocess.run(self.command(machine, *args), capture_output=True, text=True, check=False)
        if done.returncode:
            raise Failure(f"{machine.name}: rhumb {args[0]} exited with {done.returncode}: {done.stderr}")

    def start(self) -> None:
        self.join()
        for first, *others in self.machines.values():
            for machine in others:
                self.copy_agent(first, machine)
        super().start()
        wait_until(self.is_ready, f"the regions of {self.name} were ready", STARTUP_SECONDS)

    def join(self) -> None:
        flags = []
        for region, machines in self.machines.items():
            self.home(machines[0]).mkdir()
            addresses = ",".join(f"address={machine.address}" for machine in machines)
            flags.append(f"--region={region},location={LOCATIONS[region]},{addresses}")
            flags.append(f"--director=ns{REGIONS.index(region) + 1},region={region}")
        process = f"{self.name}-init"
        log = self.fleet.folder / f"{process}.log"
        self.fleet.start(process, *self.command(self.operator, "init", "--zone", ZONE, "--invite", *flags))
        wait_until(lambda: "Each works once" in log.read_text(), f"{process} had printed invitations", 20)
        for invitation, region in re.findall(r"rhumb join ((\S+)@\S+)", log.read_text()):
            self.run(self.machines[region][0], "join", invitation, "--backend", ",".join(self.pod_urls(region)))
        self.fleet.processes.pop(process).wait()

    def copy_agent(self, first: Machine, machine: Machine) -> None:
        """Configures a further agent of a region, which gossips with the first."""
        shutil.copytree(self.home(first) / "member", self.home(machine) / "member")
        config = self.home(machine) / "member/agent.yaml"
        seed = f'"{first.address}:{AGENT_GOSSIP_PORT}"'
        gossip = f'advertise: "{machine.address}:{AGENT_GOSSIP_PORT}"\n  seeds: [{seed}]'
        text = config.read_text().replace("name: agent-1", f"name: {machine.name}")
        config.write_text(text.replace(f"advertise: {seed}", gossip))

    def is_ready(self) -> bool:
        self.fleet.check_running()
        for first, *_ in self.machines.values():
            status = subprocess.run(self.command(first, "status"), capture_output=True, text=True, check=False).stdout
            (self.fleet.folder / f"{first.name}-status.log").write_text(status)
            if not all(re.search(rf"^{region} +ready ", status, re.MULTILINE) for region in REGIONS):
                return False
        return True

    def start_routers(self, region: str) -> None:
        first, *others = self.machines[region]
        self.fleet.start(first.name, *self.command(first, "run"))
        for machine in others:
            self.fleet.start(machine.name, *self.command(machine, "agent", "--config", "member/agent.yaml"))

    def set_drained(self, region: str, *, drained: bool) -> None:
        if drained:
            self.run(self.operator, "drain", region, "--reason", "benchmark")
        else:
            self.run(self.operator, "undrain", region)

    def route(self, home: str, seconds: float) -> dict[str, object]:
        return {
            "key": (self.keys / "api.token").read_text().strip(),
            "name_servers": [f"{self.machines[region][0].address}:53" for region in nearest_regions(home)],
        }


class FullLane(FleetLane):
    """A fleet whose gateways forward a request only when their region is full."""

    settings = ("RHUMB_AGENT_SPILLOVER=full",)
