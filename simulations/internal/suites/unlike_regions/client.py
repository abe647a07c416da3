"""Gives orders to an SDK on one machine. clients/fleet_client.py describes them."""

import json
import os
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from harness.fleet import SUITES, Failure, die_with_parent
from harness.joined import Machines
from harness.machines import ZONE


@dataclass(frozen=True)
class SDK:
    name: str
    environment: Path
    calls: Sequence[str]  # the models that have its API
    lists: Sequence[str]  # the names that its list must have


@dataclass(frozen=True)
class Reply:
    results: list[str]
    errors: list[str]
    seconds: float


class Client:
    def __init__(self, machines: Machines, machine: str, sdk: SDK) -> None:
        self.sdk = sdk
        self.name = f"{sdk.name} in {machine}"
        self.own_gateway = f"{machine}.region.{ZONE}"
        settings = {
            "API_KEY": (machines.keys / "api.token").read_text().strip(),
            "SSL_CERT_FILE": str(machines.keys / "tls-ca.crt"),
        }
        program = (sdk.environment / "bin/python", SUITES / "clients/fleet_client.py", sdk.name)
        self.process = subprocess.Popen(
            ["ip", "netns", "exec", machine, *map(str, program)],
            env=os.environ | settings,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            preexec_fn=die_with_parent,
        )
        machines.fleet.cleanups.enter_context(self.process)
        machines.fleet.cleanups.callback(self.process.kill)

    def order(self, host: str, **details: str | int) -> Reply:
        assert self.process.stdin and self.process.stdout
        print(json.dumps({"host": host, **details}), file=self.process.stdin, flush=True)
        if not (line := self.process.stdout.readline()):
            raise Failure(f"{self.name} has exited")
        return Reply(**json.loads(line))
