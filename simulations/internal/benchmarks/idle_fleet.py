"""Measures what a fleet without requests costs: traffic between machines, CPU time and disk space.

Each machine is a network namespace with a simulated pod, joined as in docs/tutorial-fleet.md, with HTTPS from the
fleet's own CA. The first machines also run a director. The router between them counts IP packets, headers included.
Without options, this measures the rows of docs/benchmarks.md; any option of a fleet's shape measures that fleet alone.
"""

import argparse
import contextlib
import dataclasses
import io
import json
import re
import shlex
import subprocess
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from harness.fleet import ROOT, STARTUP_SECONDS, Failure, Fleet, cpu_seconds, open_fleet
from harness.machines import ZONE, build_network, isolate, shell
from harness.pages import Step, Terminal

POD = "127.0.0.1:9000"
SECONDS_PER_DAY = 86_400
DAYS_PER_MONTH = 30

# Each packet is counted under the first rule that it matches.
TRAFFIC = {
    "probes": ("tcp sport 443", "tcp dport 443"),
    "streams": ("meta l4proto tcp",),
    "datagrams": ("",),
}


@dataclass(frozen=True)
class Shape:
    regions: int = 3
    directors: int = 3
    models: int = 1  # on each pod
    adapters: int = 0  # for each model
    own: bool = False  # whether each region's models and adapters have names of their own

    def names(self) -> int:
        return self.models * (1 + self.adapters) * (self.regions if self.own else 1)


ROWS = {
    "tutorial": Shape(),
    "adapters": Shape(adapters=1000),
    "regions": Shape(regions=20),
    "names": Shape(regions=20, adapters=249, own=True),
}


@dataclass(frozen=True)
class Machine:
    fleet: Fleet
    name: str
    address: str
    director: str | None

    def state(self) -> Path:
        return self.fleet.folder / self.name / ".local/state/rhumb"

    def command(self, *args: str) -> list[str]:
        return ["ip", "netns", "exec", self.name, "env", f"RHUMB_HOME={self.state()}", str(self.fleet.rhumb), *args]

    def rhumb(self, *args: str) -> str:
        """Runs a command and returns its output, whatever its exit status."""
        done = subprocess.run(self.command(*args), capture_output=True, text=True, check=False)
        return done.stdout + done.stderr

    def start_pod(self, shape: Shape) -> None:
        prefix = self.name if shape.own else "model"
        flags = ["--openai", POD, "--metrics-listen", ""]
        flags += ["--model", ",".join(f"{prefix}-{n}" for n in range(1, shape.models + 1))]
        flags += ["--adapters", str(shape.adapters)] if shape.adapters else []
        self.fleet.start(f"{self.name}-pod", "ip", "netns", "exec", self.name, ROOT / "bin/rhumb", "pod", *flags)

    def cpu_seconds(self) -> float:
        return cpu_seconds(self.fleet.processes[f"{self.name}-rhumb"])

    def disk_bytes(self) -> int:
        total = 0
        for file in self.state().rglob("*"):
            with contextlib.suppress(FileNotFoundError):  # a temporary file
                total += file.stat().st_size if file.is_file() else 0
        return total


def plan_machines(fleet: Fleet, shape: Shape) -> list[Machine]:
    return [
        Machine(fleet, f"region-{n}", f"198.18.{n}.10", f"ns{n}" if n <= shape.directors else None)
        for n in range(1, shape.regions + 1)
    ]


@contextlib.contextmanager
def network(fleet: Fleet, machines: list[Machine]) -> Iterator[None]:
    """Connects the machines through a router that counts their packets."""
    build_network(fleet, {m.name: m.address for m in machines})
    rules = ["add table ip tally", "add chain ip tally routed { type filter hook forward priority 0; }"]
    for kind, matches in TRAFFIC.items():
        rules.append(f"add counter ip tally {kind}")
        rules += [f"add rule ip tally routed {match} counter name {kind} accept" for match in matches]
    subprocess.run(["nft", "-f", "-"], input="\n".join(rules), text=True, check=True)
    for m in machines:  # a long write would otherwise count as one packet
        shell(f"ip -n {m.name} link set eth0 gso_max_segs 1")
    try:
        yield
    finally:
        shell("nft delete table ip tally")
        for m in machines:
            shell(f"ip link delete {m.name}; ip netns delete {m.name}")
        shell("ip address flush dev lo scope global; umount /etc/resolv.conf")


def routed_bytes() -> dict[str, int]:
    listed = json.loads(subprocess.check_output(["nft", "--json", "list", "counters"]))["nftables"]
    return {entry["counter"]["name"]: entry["counter"]["bytes"] for entry in listed if "counter" in entry}


def wait_until(fleet: Fleet, find_problem: Callable[[], str]) -> None:
    deadline = time.monotonic() + STARTUP_SECONDS
    while problem := find_problem():
        fleet.check_running()
        if time.monotonic() > deadline:
            raise Failure(problem)
        time.sleep(1)


def find_unready(machines: list[Machine]) -> str:
    """Returns the output of a director's rhumb status if a region is not ready there."""
    for status in (m.rhumb("status") for m in machines if m.director):
        if not all(re.search(rf"^{m.name} +ready ", status, re.MULTILINE) for m in machines):
            return f"a region is not ready:\n{status[:4000]}"
    return ""


def start(fleet: Fleet, machines: list[Machine], shape: Shape) -> None:
    command = f"{shlex.quote(str(fleet.rhumb))} init --zone {ZONE} --invite"
    for n, m in enumerate(machines):
        m.start_pod(shape)
        command += f" --region {m.name},lat=40,lon={-180 + 360 * n // len(machines)},address={m.address}"
        command += f" --director {m.director},region={m.name}" if m.director else ""
    first = Terminal(fleet, machines[0].name, ("ip", "netns", "exec", machines[0].name))
    with contextlib.redirect_stdout(io.StringIO()):
        invitations = first.run(Step("", command + " &", ["Each works once. …"]))
    invitation_of = {name: text for text, name in re.findall(r"rhumb join ((\S+)@\S+)", invitations)}
    for m in machines:
        if "Joined" not in (output := m.rhumb("join", invitation_of[m.name], "--backend", f"http://{POD}")):
            raise Failure(output)
        fleet.start(f"{m.name}-rhumb", *m.command("run"))
    wait_until(fleet, lambda: find_unready(machines))


def measure(machines: list[Machine], shape: Shape, seconds: float) -> str:
    """Returns a row of the table."""
    began, sent = time.monotonic(), routed_bytes()
    cpu, disk = {m: m.cpu_seconds() for m in machines}, {m: m.disk_bytes() for m in machines}
    time.sleep(seconds)
    took = time.monotonic() - began
    rates = {kind: (count - sent[kind]) / took / 1e3 for kind, count in routed_bytes().items()}
    cores = {m: (m.cpu_seconds() - cpu[m]) / took for m in machines}
    sizes = {m: m.disk_bytes() for m in machines}
    if problem := find_unready(machines):
        raise Failure(problem)

    def mean_cpu(with_director: bool) -> str:
        shares = [cores[m] for m in machines if bool(m.director) == with_director]
        return f"{sum(shares) / len(shares):.1%}" if shares else "-"

    total = sum(rates.values())
    cells = (
        *(shape.regions, shape.directors, f"{shape.names():,}"),
        *(f"{total:.1f}", *(f"{rates[kind]:.1f}" for kind in TRAFFIC)),
        f"{total * SECONDS_PER_DAY * DAYS_PER_MONTH / 1e6:,.0f}",
        *(mean_cpu(True), mean_cpu(False)),
        f"{max(sizes.values()) / 1e6:.2f}",
        f"{max(sizes[m] - disk[m] for m in machines) / took * SECONDS_PER_DAY / 1e6:.1f}",
    )
    return "| " + " | ".join(map(str, cells)) + " |"


HEADINGS = (
    *("Regions", "Directors", "Names", "kB/s", "Probes", "Other TCP", "UDP", "GB a month"),
    *("CPU with a director", "CPU without", "Disk, MB", "Growth, MB a day"),
)


def parse_arguments() -> tuple[argparse.Namespace, list[Shape]]:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--row", action="append", choices=ROWS, help="measure only this row; can be repeated")
    parser.add_argument("--regions", type=int, help="machines, each of which is a region (default 3)")
    parser.add_argument("--directors", type=int, help="machines that also run a director (default 3)")
    parser.add_argument("--models", type=int, help="ordinary models on each pod (default 1)")
    parser.add_argument("--adapters", type=int, help="LoRA adapters for each model (default 0)")
    parser.add_argument("--own", action="store_true", default=None, help="give each region names of its own")
    parser.add_argument("--settle", type=float, default=60, help="seconds to wait once the fleet is ready")
    parser.add_argument("--seconds", type=float, default=120, help="seconds to measure")
    parser.add_argument("--rhumb", type=Path, default=ROOT / "bin/rhumb", help="the binary of agents and directors")
    args = parser.parse_args()
    given = {f.name: value for f in dataclasses.fields(Shape) if (value := getattr(args, f.name)) is not None}
    if not given:
        return args, [ROWS[row] for row in args.row or ROWS]
    shape = Shape(**given)
    if args.row:
        parser.error("--row cannot be combined with the options of a fleet's shape")
    if not 1 <= shape.directors <= shape.regions <= 255:
        parser.error("there must be 1 to 255 regions, and from 1 to as many directors")
    return args, [shape]


def main() -> None:
    args, shapes = parse_arguments()
    isolate()
    print(f"| {' | '.join(HEADINGS)} |\n{'|--:' * len(HEADINGS)}|", flush=True)
    for shape in shapes:
        with open_fleet(args.rhumb, "idle-fleet") as fleet:
            machines = plan_machines(fleet, shape)
            with network(fleet, machines):
                start(fleet, machines, shape)
                time.sleep(args.settle)
                print(measure(machines, shape, args.seconds), flush=True)


if __name__ == "__main__":
    main()
