"""Joined machines on three continents, connected by the WAN emulator. Their network has no way out."""

import json
import subprocess
from collections.abc import Sequence
from typing import Any

from harness.fleet import Failure
from harness.joined import Machines
from harness.machines import inside, mount_system_files, shell, start_resolver
from harness.retrying import eventually

ONE_WAY_DELAY = "25ms"
RESOLVER = "127.0.0.53"  # on each machine


class DistantMachines(Machines):
    """Each is a region and a director, at an address that the built-in GeoIP data places in the region's country."""

    addresses = {"us-east": "12.0.0.10", "eu-west": "86.40.0.10", "tokyo": "133.242.0.10"}
    directors = {"us-east": "ns1", "eu-west": "ns2", "tokyo": "ns3"}
    links: Sequence[dict[str, Any]] = ()  # those that differ from ONE_WAY_DELAY

    def connect(self) -> None:
        mount_system_files(self.fleet, RESOLVER)
        sites = [{"name": name, "networks": [f"{address}/32"]} for name, address in self.addresses.items()]
        config = {"sites": sites, "all": {"delay": ONE_WAY_DELAY}, "links": self.links}
        (self.fleet.folder / "wan.yaml").write_text(json.dumps(config))
        self.fleet.start("wan", self.fleet.rhumb, "wan", "up", "wan.yaml")
        for site in eventually(self.fleet, self.list_sites):
            name = site["name"]
            shell(f"""
                install -D /dev/null /run/netns/{name}
                mount --bind {site["namespace"]} /run/netns/{name}
                ip -n {name} -4 address flush dev wan0
                ip -n {name} address add {self.addresses[name]}/32 dev wan0
                ip -n {name} route add default dev wan0""")

    def list_sites(self) -> Any:
        listed = subprocess.run([self.fleet.rhumb, "wan", "list", "-o", "json"], capture_output=True, text=True)
        if listed.returncode:
            raise Failure(listed.stderr)
        return json.loads(listed.stdout)["sites"]

    def start_resolvers(self) -> None:
        """Starts unbound on each machine, so that directors see where a query comes from."""
        delegation = (self.keys.parent / "dns/delegation.zone").read_text()
        for machine in self.addresses:
            with inside(machine):
                start_resolver(self.fleet, delegation, host=RESOLVER, name=f"{machine}-unbound")
