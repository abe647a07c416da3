"""The tutorial's fleet under the package's unit, and a machine for clients with two resolvers."""

import contextlib
import ctypes
import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import dns.exception
import dns.message
import dns.query

from harness.distant import RESOLVER, DistantMachines
from harness.fleet import TOOLS, open_fleet
from harness.machines import CLONE_NEWNET, ZONE, inside, shell, start_resolver
from harness.observe import find_child, wait_until
from suites.failover.messages_pod import MessagesPod

HOME, CLIENTS = "eu-west", "clients"
ONE_WAY_DELAYS = {HOME: "5ms", "us-east": "40ms", "tokyo": "110ms"}  # from the clients to each region
RESOLVERS = {"Unbound": RESOLVER, "CoreDNS": "127.0.0.54"}
CHAT_MODEL, MESSAGES_MODEL = "llama", "scribe"
MESSAGES_PORT = 9001
CLONE_NEWNS = 0x20000


class Site(DistantMachines):
    addresses = {**DistantMachines.addresses, CLIENTS: "86.40.1.10"}
    links = [{"from": CLIENTS, "to": region, "shape": {"delay": delay}} for region, delay in ONE_WAY_DELAYS.items()]
    unit: Path | None
    token_seconds: float

    def start(self, machine: str) -> None:
        """Starts the pods and the service of a machine that has joined."""
        flags = (f"--inter-token={self.token_seconds}s", "--slots=512", "--batch-penalty=0")
        with inside(machine):
            MessagesPod(("127.0.0.1", MESSAGES_PORT), MESSAGES_MODEL, self.token_seconds)
            pod = self.fleet.start_simulated(f"{machine}-pod", "127.0.0.1", CHAT_MODEL, *flags)
        pods = [
            pod | {"name": "pod"},
            {"name": "messages", "models": [MESSAGES_MODEL], "openai": f"127.0.0.1:{MESSAGES_PORT}"},
        ]
        models = [{"name": model, "slots": 512} for model in (CHAT_MODEL, MESSAGES_MODEL)]
        agent = {"discovery": [{"type": "static", "pods": pods}], "models": models}
        self.own_settings(machine).write_text(json.dumps({"agent": agent}))
        if not self.unit:
            return super().start(machine)
        *prefix, binary = self.command(machine)
        self.fleet.start(
            f"{machine}-rhumb", *prefix, sys.executable, "-m", "suites.failover.service", self.unit, binary
        )

    def own_settings(self, machine: str) -> Path:
        return self.terminals[machine].home / ".local/state/rhumb/member/agent.own.yaml"

    def start_resolvers(self) -> None:
        """Starts Unbound, and in front of it CoreDNS with the cache and the shuffling of a Kubernetes cluster."""
        plugins = f"bind {RESOLVERS['CoreDNS']}\nforward . {RESOLVERS['Unbound']}\ncache 30\nloadbalance"
        (self.fleet.folder / "Corefile").write_text(f". {{\n{plugins}\n}}\n")
        with inside(CLIENTS):
            start_resolver(self.fleet, (self.keys.parent / "dns/delegation.zone").read_text(), host=RESOLVER)
            self.fleet.start("coredns", TOOLS / "coredns/bin/coredns")
        wait_until(self.resolves_home, f"the clients were sent to {HOME}")

    def resolves_home(self) -> bool:
        """Looks up the models' names through CoreDNS, which fills both caches."""
        found = set()
        for model in (CHAT_MODEL, MESSAGES_MODEL):
            try:
                with inside(CLIENTS):
                    reply = dns.query.udp(dns.message.make_query(f"{model}.{ZONE}", "A"), RESOLVERS["CoreDNS"], 2)
            except (OSError, dns.exception.Timeout):
                return False
            found.add(tuple(record.to_text() for records in reply.answer for record in records))
        return found == {(self.addresses[HOME],)}

    def connections_home(self) -> str:
        """Lists the clients' open connections to their region, each with "pid=N,"."""
        with inside(CLIENTS):
            return subprocess.check_output(
                ["ss", "-Htnp", "state", "established", "dst", self.addresses[HOME]], text=True
            )

    def signal_gateway(self, number: signal.Signals) -> None:
        os.kill(find_child(self.fleet.processes[f"{HOME}-rhumb"], str(self.fleet.rhumb)), number)

    def crash(self) -> None:
        self.signal_gateway(signal.SIGKILL)

    def crash_for_good(self) -> None:
        self.own_settings(HOME).write_text("{ every start fails on this file")
        self.crash()

    def freeze(self) -> None:
        self.signal_gateway(signal.SIGSTOP)

    def drop_packets(self) -> None:
        for other in sorted(self.addresses.keys() - {HOME}):  # the clients first
            subprocess.check_call([self.fleet.rhumb, "wan", "cut", other, HOME])


@contextlib.contextmanager
def open_site(rhumb: Path, unit: Path | None, name: str, token_seconds: float) -> Iterator[Site]:
    """Moves this process into new namespaces, and yields a site that serves. Without a unit, nothing restarts."""
    if ctypes.CDLL(None).unshare(CLONE_NEWNET | CLONE_NEWNS) != 0:
        raise SystemExit("cannot create network and mount namespaces: run this test as root")
    shell("mount --make-rprivate / && ip link set lo up")
    with open_fleet(rhumb, f"failover/{name}") as fleet:
        os.dup2(os.open(fleet.folder / "trial.log", os.O_WRONLY | os.O_CREAT, 0o644), sys.stdout.fileno())
        site = Site(fleet)
        site.unit, site.token_seconds = unit, token_seconds
        site.join(list(site.directors))
        site.start_resolvers()
        yield site
