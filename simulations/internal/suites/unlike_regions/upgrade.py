"""Follows the manual's upgrade on each machine in turn, while every client calls its models."""

import itertools
import os
import re
import shlex
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from harness.fleet import ROOT, Failure
from harness.joined import Machines
from harness.machines import ZONE
from harness.observe import wait_until
from harness.retrying import eventually
from suites.unlike_regions.client import Client
from suites.unlike_regions.regions import MODEL_OF, Regions

PAGE = ROOT / "docs/upgrading.md"
PAUSE_SECONDS = 3  # between a client's calls
STOP_SECONDS = 120


def read_commands(machine: str) -> list[list[str]]:
    if not (
        block := re.search(
            r"^### A fleet\n.*?```sh\n(.*?)```", PAGE.read_text().partition("\n## Upgrade\n")[2], re.S | re.M
        )
    ):
        raise Failure(f"{PAGE} has no commands for upgrading a fleet")
    text = block[1].replace("eu-west", machine).replace("MODEL", MODEL_OF[machine])
    text = text.replace("rhumb drain", "rhumb drain --force")  # as the page says for the last copy of a model
    return [shlex.split(line, comments=True) for line in text.splitlines()]


def restart(machines: Machines, machine: str) -> None:
    """Stops and starts a member as systemd does, and waits until it takes commands."""
    process = machines.fleet.processes[f"{machine}-rhumb"]
    os.kill(process.pid, signal.SIGTERM)
    wait_until(lambda: process.poll() is not None, f"{machine} had stopped", STOP_SECONDS)
    machines.start(machine)
    eventually(machines.fleet, lambda: machines.rhumb(machine, "overrides"))


def upgrade_machine(machines: Machines, machine: str) -> None:
    for command in read_commands(machine):
        print(f"{time.strftime('%X')} $ {shlex.join(command)}", flush=True)
        match command:
            case ["rhumb", *arguments]:
                print(machines.rhumb("us-east", *arguments), flush=True)
            case ["sudo", "apt", "install", _]:
                pass  # the binary is in place
            case ["sudo", "systemctl", "restart", "rhumb"]:
                restart(machines, machine)
            case _:
                raise Failure(f"the suite cannot run {command}")


def call_until(done: threading.Event, client: Client, seconds: list[float], errors: list[str]) -> None:
    models = itertools.cycle(client.sdk.calls)
    while not done.wait(PAUSE_SECONDS):
        model = next(models)
        reply = client.order(ZONE, model=model)
        seconds.append(reply.seconds)
        for error in reply.errors:
            errors.append(f"{time.strftime('%X')} {client.name}, {model}, after {reply.seconds:.1f} s: {error}")


def upgrade(regions: Regions) -> str:
    done = threading.Event()
    seconds: list[float] = []
    errors: list[str] = []
    with ThreadPoolExecutor(len(regions.clients)) as pool:
        callers = [pool.submit(call_until, done, client, seconds, errors) for client in regions.clients.values()]
        try:
            for machine in MODEL_OF:
                upgrade_machine(regions.machines, machine)
        except Failure as failure:
            errors.append(str(failure))
        finally:
            done.set()
    for caller in callers:
        caller.result()
    if errors:
        raise Failure("\n".join([f"{len(errors)} failures during {len(seconds)} calls:", *errors]))
    return f"calls: {len(seconds)}, failed: 0, longest: {max(seconds):.1f} s"
