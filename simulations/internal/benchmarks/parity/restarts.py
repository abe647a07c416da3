"""Starts proxies whose processes can be replaced under load, each in the way that its manual gives for an upgrade."""

import contextlib
import json
import os
import signal
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from benchmarks.proxies import Layout, nginx_config
from harness.fleet import POD_PORT, STARTUP_SECONDS, Failure, Fleet, http_url
from harness.launch import Serve, launch

Restart = Callable[[], None]


def adopt(fleet: Fleet, pid: int) -> None:
    """Ends the process group of a daemon with the fleet."""
    group = os.getpgid(pid)

    def kill() -> None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(group, signal.SIGKILL)

    fleet.cleanups.callback(kill)


def await_master(fleet: Fleet, other_than: int) -> int:
    deadline = time.monotonic() + STARTUP_SECONDS
    while time.monotonic() < deadline:
        with contextlib.suppress(FileNotFoundError, ValueError):
            if (pid := int((fleet.folder / "nginx.pid").read_text())) != other_than:
                return pid
        time.sleep(0.02)
    raise Failure(f"NGINX had no new master process after {STARTUP_SECONDS} s")


def start_nginx(layout: Layout) -> Restart:
    """Only as a daemon does NGINX upgrade its binary."""
    fleet = layout.fleet
    with (fleet.folder / "nginx.log").open("ab") as log:
        subprocess.run(nginx_config(layout, processes="").configure(fleet), stderr=log, check=True)
    master = await_master(fleet, other_than=0)
    adopt(fleet, master)

    def upgrade() -> None:
        nonlocal master
        old = master
        os.kill(old, signal.SIGUSR2)
        master = await_master(fleet, other_than=old)
        os.kill(old, signal.SIGQUIT)

    return upgrade


def start_serve(layout: Layout, name: str, binary: Path) -> Restart:
    """A release without rhumb restart is stopped and started."""
    fleet = layout.fleet
    gateway = Serve(name, layout.host, [http_url(pod, POD_PORT) for pod in layout.pods], binary=binary.resolve())
    launch(fleet, gateway)

    def hand_over() -> None:
        result = json.loads(gateway.run(fleet, "restart", "--detach", "-o", "json"))
        adopt(fleet, result["new"]["pid"])
        if first := fleet.processes.pop(name, None):
            adopt(fleet, first.pid)

    def stop_and_start() -> None:
        os.kill(fleet.processes[name].pid, signal.SIGTERM)
        fleet.processes[name].wait()
        fleet.start(name, *gateway.configure(fleet))

    asked = subprocess.run(gateway.command(fleet, "restart", "--help"), capture_output=True, check=False)
    return stop_and_start if asked.returncode else hand_over
