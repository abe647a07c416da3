"""Stands in for systemd: service.py UNIT BINARY runs the unit's command with that binary, until it exits with 0.

It follows systemd.service(5) and sd_notify(3) for restarts, the watchdog and the descriptor store. It has no sandbox.
"""

import fcntl
import os
import re
import select
import shlex
import signal
import socket
import string
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from harness.fleet import die_with_parent

FIRST_PASSED = 3  # SD_LISTEN_FDS_START
FIRST_STORED = 100  # above those that are passed
SECONDS = {"ms": 0.001, "s": 1, "": 1, "min": 60}


class Service:
    def __init__(self, unit: str, binary: str) -> None:
        self.settings: dict[str, str] = dict(re.findall(r"^(\w+)=(.*)", unit, re.MULTILINE))
        self.environment = dict(re.findall(r"^Environment=(\w+)=(.*)", unit, re.MULTILINE)) | dict(os.environ)
        self.command = [binary, *string.Template(self.settings["ExecStart"]).substitute(self.environment).split()[1:]]
        self.watchdog = self.seconds("WatchdogSec", "0")
        self.capacity = int(self.settings.get("FileDescriptorStoreMax", 0))
        self.stored: dict[int, str] = {}  # names by descriptor
        self.notices = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.notices.bind(f"\0service-{os.getpid()}")
        self.events = select.poll()
        self.events.register(self.notices, select.POLLIN)

    def seconds(self, setting: str, default: str) -> float:
        value = self.settings.get(setting, default)
        unit = value.lstrip(string.digits)
        return int(value.removesuffix(unit)) * SECONDS[unit]

    def start(self) -> int:
        if pid := os.fork():
            return pid
        die_with_parent()
        own, variables = str(os.getpid()), {}
        if self.settings["Type"] == "notify":
            variables["NOTIFY_SOCKET"] = f"@service-{os.getppid()}"
        if self.watchdog:
            variables |= {"WATCHDOG_PID": own, "WATCHDOG_USEC": str(round(self.watchdog * 1e6))}
        if self.stored:
            names = ":".join(self.stored.values())
            variables |= {"LISTEN_PID": own, "LISTEN_FDS": str(len(self.stored)), "LISTEN_FDNAMES": names}
        for number, descriptor in enumerate(self.stored, FIRST_PASSED):
            os.dup2(descriptor, number)
        os.execve(self.command[0], self.command, self.environment | variables)

    def receive(self) -> dict[str, str]:
        """Reads a notice, and updates the store."""
        text, descriptors, _, _ = socket.recv_fds(self.notices, 4096, 64)
        notice = dict(re.findall(r"^(\w+)=(.*)", text.decode(), re.MULTILINE))
        name = notice.get("FDNAME", "stored")
        if notice.get("FDSTOREREMOVE") == "1":
            for descriptor in [descriptor for descriptor in self.stored if self.stored[descriptor] == name]:
                self.drop(descriptor)
        for descriptor in descriptors:
            is_new = not any(os.path.sameopenfile(descriptor, other) for other in self.stored)
            if notice.get("FDSTORE") == "1" and is_new and len(self.stored) < self.capacity:
                kept = fcntl.fcntl(descriptor, fcntl.F_DUPFD_CLOEXEC, FIRST_STORED)
                self.stored[kept] = name
                self.events.register(kept, select.POLLHUP)
            os.close(descriptor)
        return notice

    def drop(self, descriptor: int) -> None:
        del self.stored[descriptor]
        self.events.unregister(descriptor)
        os.close(descriptor)

    def supervise(self, pid: int) -> int:
        """Returns the exit status of the process, after ending it if it stops feeding the watchdog."""
        process, limit, deadline = os.pidfd_open(pid), self.watchdog, None
        self.events.register(process, select.POLLIN)
        while True:
            ready = dict(self.events.poll(deadline and max(0, deadline - time.monotonic()) * 1000))
            for descriptor in ready.keys() & self.stored:  # it has been shut down
                self.drop(descriptor)
            if self.notices.fileno() in ready:
                notice = self.receive()
                limit = int(notice["WATCHDOG_USEC"]) / 1e6 if "WATCHDOG_USEC" in notice else limit
                if notice.get("WATCHDOG") == "trigger":
                    deadline = time.monotonic()
                elif notice.keys() & {"READY", "WATCHDOG", "WATCHDOG_USEC"}:
                    deadline = time.monotonic() + limit if limit else None
            elif process in ready:
                self.events.unregister(process)
                os.close(process)
                return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
            elif not ready:
                print("service: watchdog timeout", flush=True)
                os.kill(pid, signal.Signals[self.settings.get("WatchdogSignal", "SIGABRT")])
                os.kill(pid, signal.SIGCONT)
                deadline = None

    def run(self) -> None:
        runtime = tempfile.mkdtemp(dir=".")
        after_stop = self.settings.get("ExecStopPost", "true").removeprefix("-").replace("%t/%N", runtime)
        while status := self.supervise(self.start()):
            print(f"service: exited with status {status}", flush=True)
            result = "signal" if status < 0 else "exit-code"
            subprocess.call(shlex.split(after_stop.replace("$$", "$")), env=os.environ | {"SERVICE_RESULT": result})
            time.sleep(self.seconds("RestartSec", "100ms"))


if __name__ == "__main__":
    Service(Path(sys.argv[1]).read_text(), sys.argv[2]).run()
