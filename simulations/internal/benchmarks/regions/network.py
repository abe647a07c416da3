"""Connects the machines of the race through the WAN emulator. Their network has no way out."""

import itertools
import json
import subprocess
from collections.abc import Iterable
from dataclasses import dataclass

from benchmarks.regions.conditions import Link
from benchmarks.regions.situations import REGIONS
from harness.fleet import STARTUP_SECONDS, Fleet
from harness.machines import mount_system_files, shell
from harness.observe import wait_until

ROUND_TRIPS = {("eu", "us"): 0.07, ("tokyo", "us"): 0.15, ("eu", "tokyo"): 0.2}
CLIENT_ROUND_TRIP = 0.032
# The built-in GeoIP data places these /16 networks in the United States, Britain and Japan.
CLIENT_NETWORKS = {"us": "12.10", "eu": "86.130", "tokyo": "133.242"}
# On unlimited links, TCP's first window holds a whole prompt, which favors the routers that send prompts far.
WINDOW_PACKETS = 400


@dataclass(frozen=True)
class Machine:
    name: str
    region: str
    subnet: str
    last_mile: float  # a round trip, in seconds

    @property
    def address(self) -> str:
        return f"{self.subnet}.1"


def round_trip(one: str, other: str) -> float:
    return ROUND_TRIPS.get((min(one, other), max(one, other)), 0)


def nearest_regions(home: str) -> list[str]:
    return sorted(REGIONS, key=lambda region: round_trip(home, region))


def describe_link(one: Machine, other: Machine) -> dict[str, object]:
    seconds = round_trip(one.region, other.region) + one.last_mile + other.last_mile
    return {"from": one.name, "to": other.name, "shape": {"delay": f"{seconds / 2:.4f}s"}}


def describe_site(machine: Machine) -> dict[str, object]:
    networks = [f"{CLIENT_NETWORKS[machine.region]}.0.0/16"] if machine.last_mile else []
    return {"name": machine.name, "networks": networks}


class Network:
    def __init__(self) -> None:
        self.machines: list[Machine] = []
        self.clients = {region: self.add(f"clients-{region}", region, CLIENT_ROUND_TRIP) for region in REGIONS}

    def add(self, name: str, region: str, last_mile: float = 0) -> Machine:
        subnet = f"198.18.{len(self.machines) + 1}"  # as the emulator numbers its sites
        self.machines.append(Machine(name, region, subnet, last_mile))
        return self.machines[-1]

    def limit(self, fleet: Fleet, machines: Iterable[Machine], link: Link) -> None:
        """Limits the links of these machines to other regions. Clients have the same loss, but any rate."""
        for one, other in itertools.combinations([*self.clients.values(), *machines], 2):
            if one.region != other.region and not other.last_mile:
                rate = "0bit" if one.last_mile else link.rate
                shell(f"{fleet.rhumb} wan shape {one.name} {other.name} --rate {rate} --loss {link.loss} >/dev/null")

    def start(self, fleet: Fleet, *, limited: bool) -> None:
        tcp = "congctl cubic" if limited else f"initcwnd {WINDOW_PACKETS}"
        mount_system_files(fleet, "127.0.0.1")
        fleet.cleanups.callback(shell, "umount --lazy /etc/resolv.conf /run")
        config = {
            "sites": list(map(describe_site, self.machines)),
            "links": list(itertools.starmap(describe_link, itertools.combinations(self.machines, 2))),
        }
        (fleet.folder / "wan.yaml").write_text(json.dumps(config))
        fleet.start("wan", fleet.rhumb, "wan", "up", "wan.yaml")

        def list_sites() -> bytes:
            fleet.check_running()
            listed = subprocess.run([fleet.rhumb, "wan", "list", "-o", "json"], capture_output=True, check=False)
            return b"" if listed.returncode else listed.stdout

        wait_until(lambda: bool(list_sites()), "the WAN was up", STARTUP_SECONDS)
        for site in json.loads(list_sites())["sites"]:
            name = site["name"]
            shell(f"""
                install -D /dev/null /run/netns/{name}
                mount --bind {site["namespace"]} /run/netns/{name}
                ip -n {name} route replace 198.18.0.0/16 dev wan0 {tcp}
                ip netns exec {name} sh -c 'echo 4096 2000000 6000000 >/proc/sys/net/ipv4/tcp_rmem'""")
