"""Starts proxies whose processes can be replaced under load, each in the way that its manual gives for an upgrade."""

import contextlib
import json
import os
import signal
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from benchmarks.proxies import Site, configure_nginx
from harness.fleet import ADMIN_PORT, HTTP_PORT, POD_PORT, STARTUP_SECONDS, Failure, Fleet, http_url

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


def start_nginx(site: Site) -> Restart:
    """Only as a daemon does NGINX upgrade its binary. It ignores the user unless root starts it."""
    fleet = site.fleet
    with (fleet.folder / "nginx.log").open("ab") as log:
        subprocess.run(configure_nginx(site, "user root;"), stderr=log, check=True)
    master = await_master(fleet, other_than=0)
    adopt(fleet, master)

    def upgrade() -> None:
        nonlocal master
        old = master
        os.kill(old, signal.SIGUSR2)
        master = await_master(fleet, other_than=old)
        os.kill(old, signal.SIGQUIT)

    return upgrade


def start_serve(site: Site, name: str, binary: Path) -> Restart:
    """A release without rhumb restart is stopped and started."""
    fleet = site.fleet
    rhumb = ["env", f"RHUMB_HOME={fleet.folder / name}", str(binary.resolve())]
    serve = [*rhumb, "serve", f"--listen={site.host}:{HTTP_PORT}", f"--admin={site.host}:{ADMIN_PORT}"]
    serve += [f"--backend={http_url(pod, POD_PORT)}" for pod in site.pods]
    fleet.start(name, *serve)
    fleet.wait_for(
        http_url(site.host, ADMIN_PORT) + "/api/v1/pods",
        lambda page: [pod["state"] for pod in page] == ["ready"] * len(site.pods),
    )

    def hand_over() -> None:
        result = json.loads(subprocess.check_output([*rhumb, "restart", "--detach", "-o", "json"]))
        adopt(fleet, result["new"]["pid"])
        if first := fleet.processes.pop(name, None):
            adopt(fleet, first.pid)

    def stop_and_start() -> None:
        os.kill(fleet.processes[name].pid, signal.SIGTERM)
        fleet.processes[name].wait()
        fleet.start(name, *serve)

    has_command = subprocess.run([*rhumb, "restart", "--help"], capture_output=True, check=False).returncode == 0
    return hand_over if has_command else stop_and_start
