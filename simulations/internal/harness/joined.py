"""Runs a fleet of joined machines with simulated pods, in network namespaces of its own."""

import http.client
import json
import re
import socket
import ssl
import subprocess
from collections.abc import Mapping

from harness.fleet import Failure, Fleet
from harness.machines import MACHINES, ZONE, build_network, shell
from harness.pages import Step, Terminal
from harness.retrying import eventually

LOCATIONS = {"us-east": "aws/us-east-1", "eu-west": "aws/eu-west-1", "tokyo": "aws/ap-northeast-1"}
DIRECTORS = {"us-east": "ns1", "eu-west": "ns2"}


class Machines:
    """The machines of the tutorial. The first runs rhumb init, and the last has no director."""

    addresses: Mapping[str, str] = MACHINES
    directors: Mapping[str, str] = DIRECTORS

    def __init__(self, fleet: Fleet) -> None:
        self.fleet = fleet
        self.connect()
        self.terminals = {name: Terminal(fleet, name, ("ip", "netns", "exec", name)) for name in self.addresses}
        self.keys = self.terminals["us-east"].home / "fleet/keys"

    def connect(self) -> None:
        """Creates a named network namespace for each machine."""
        build_network(self.fleet)

    def start_pod(self, machine: str, port: int, *models: str) -> None:
        flags = ("--listen", f"127.0.0.1:{port}", "--metrics-listen", "", "--model", ",".join(models))
        self.fleet.start(f"{machine}-pod-{port}", "ip", "netns", "exec", machine, self.fleet.rhumb, "pod", *flags)

    def join(self, names: list[str], *init_flags: str) -> None:
        """Makes a fleet of the named machines, whose pods listen on port 8000, and waits until it serves."""
        command = f"{self.fleet.rhumb} init --zone {ZONE} --invite {' '.join(init_flags)}"
        for name in names:
            command += f" --region {name},location={LOCATIONS[name]},address={self.addresses[name]}"
            command += f" --director {self.directors[name]},region={name}" if name in self.directors else ""
        invitations = self.terminals["us-east"].run(Step("", command + " &", ["Each works once. …"]))
        for invitation, name in re.findall(r"rhumb join ((\S+)@\S+)", invitations):
            self.rhumb(name, "join", invitation, "--backend", "http://127.0.0.1:8000")
            self.start(name)
        self.wait_until_ready(names)

    def command(self, machine: str, *args: str) -> list[str]:
        state = self.terminals[machine].home / ".local/state/rhumb"
        return ["ip", "netns", "exec", machine, "env", f"RHUMB_HOME={state}", str(self.fleet.rhumb), *args]

    def start(self, machine: str) -> None:
        self.fleet.start(f"{machine}-rhumb", *self.command(machine, "run"))

    def rhumb(self, machine: str, *args: str) -> str:
        """Runs a command on a machine and returns its standard output."""
        home = self.terminals[machine].home
        done = subprocess.run(self.command(machine, *args), cwd=home, capture_output=True, text=True, check=False)
        if done.returncode:
            raise Failure(f"rhumb {' '.join(args)} exited with {done.returncode}: {done.stdout}{done.stderr}")
        return done.stdout.strip()

    def wait_until_ready(self, names: list[str]) -> None:
        def check() -> None:
            for machine in self.directors:
                status = self.rhumb(machine, "status")
                if not all(re.search(rf"^{name} +ready ", status, re.MULTILINE) for name in names):
                    raise Failure(status)

        eventually(self.fleet, check)

    def generate(self, machine: str, token: str, model: str) -> tuple[int, str]:
        """Sends a request to a machine's gateway, and returns the status and the model that served it."""
        response = self.send(self.addresses[machine], f"{machine}.region.{ZONE}", token, model)
        return response.status, response.getheader("Rhumb-Model", model)

    def send(self, address: str, host: str, token: str, model: str, prompt: str = "hello") -> http.client.HTTPResponse:
        """Sends a request on a new connection, and reads the response to its end."""
        connection = http.client.HTTPConnection(host)
        connection.sock = ssl.create_default_context(cafile=self.keys / "tls-ca.crt").wrap_socket(
            socket.create_connection((address, 443), timeout=30), server_hostname=host
        )
        try:
            body = json.dumps({"text_input": prompt, "parameters": {"max_tokens": 8}})
            connection.request("POST", f"/v2/models/{model}/generate", body, {"X-Api-Key": token})
            response = connection.getresponse()
            response.read()
            return response
        finally:
            connection.close()

    def partition(self, machine: str, *, cut: bool) -> None:
        """Silently drops all packets between a machine and the others, or stops doing so. Clients still reach it."""
        verb = "add" if cut else "delete"
        for other in self.addresses.keys() - {machine}:
            shell(f"ip rule {verb} iif {machine} to {self.addresses[other]} blackhole")
            shell(f"ip rule {verb} iif {other} to {self.addresses[machine]} blackhole")
