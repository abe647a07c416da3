"""What the checks need of an installation."""

import abc
import os
import signal
import subprocess
from collections.abc import Mapping
from pathlib import Path

from harness.fleet import Failure, Fleet
from harness.machines import ZONE
from harness.observe import wait_until

EVERYWHERE = "llama"  # a model of all regions
FIRST_ONLY = "big"  # a model that the other regions must forward to us-east
POD_PORT = 9000


def run(*command: str | Path, cwd: Path | None = None) -> str:
    """Returns the standard output of a command that must succeed."""
    done = subprocess.run(command, cwd=cwd, capture_output=True, text=True, check=False)
    if done.returncode:
        raise Failure(f"{' '.join(map(str, command[-5:]))} exited with {done.returncode}: {done.stdout}{done.stderr}")
    return done.stdout.strip()


class Installation(abc.ABC):
    fleet: Fleet
    gateways: Mapping[str, str]  # addresses by name
    name_servers: list[str]  # addresses; empty without a zone
    trusted: Path  # the CA certificates that clients have from the first day

    @abc.abstractmethod
    def operate(self, *args: str) -> str:
        """Runs rhumb as the operator."""

    @abc.abstractmethod
    def restart(self) -> None:
        """Stops all daemons, and then starts them."""

    def url(self, gateway: str) -> str:
        return f"https://{gateway}.region.{ZONE}"

    def start_engine(self, machine: str, *models: str) -> None:
        flags = (f"--listen=127.0.0.1:{POD_PORT}", "--metrics-listen=", f"--model={','.join(models)}")
        self.fleet.start(f"{machine}-pod", "ip", "netns", "exec", machine, self.fleet.rhumb, "pod", *flags)

    def terminate(self, *names: str) -> None:
        processes = [self.fleet.processes[name] for name in names]
        for process in processes:
            os.kill(process.pid, signal.SIGTERM)
        wait_until(lambda: all(process.poll() is not None for process in processes), f"{names} have stopped")
        self.fleet.kill(*names)


def models_of(region: str) -> list[str]:
    return [EVERYWHERE, FIRST_ONLY] if region == "us-east" else [EVERYWHERE]
