"""Stands in for systemd: service.py UNIT BINARY runs the unit's command with that binary, until it exits with 0.

It follows systemd.service(5) and sd_notify(3) for restarts, the watchdog and the descriptor store. It has no sandbox.
"""

import fcntl
import itertools
import os
import re
import select
import signal
import socket
import string
import sys
import time
from pathlib import Path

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
        self.stored: list[tuple[str, int]] = []
        self.notices = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.notices.bind(f"\0service-{os.getpid()}")

    def seconds(self, setting: str, default: str) -> float:
        value = self.settings.get(setting, default)
        unit = value.lstrip(string.digits)
        return int(value.removesuffix(unit)) * SECONDS[unit]

    def restart_delay(self, restarts: int) -> float:
        first, steps = self.seconds("RestartSec", "100ms"), int(self.settings.get("RestartSteps", 0))
        if not steps:
            return first
        return float(first * (self.seconds("RestartMaxDelaySec", "0") / first) ** min(restarts / steps, 1))

    def start(self) -> int:
        if pid := os.fork():
            return pid
        own, variables = str(os.getpid()), {}
        if self.watchdog or self.capacity:
            variables["NOTIFY_SOCKET"] = f"@service-{os.getppid()}"
        if self.watchdog:
            variables |= {"WATCHDOG_PID": own, "WATCHDOG_USEC": str(round(self.watchdog * 1e6))}
        if self.stored:
            names = ":".join(name for name, _ in self.stored)
            variables |= {"LISTEN_PID": own, "LISTEN_FDS": str(len(self.stored)), "LISTEN_FDNAMES": names}
        for number, (_, descriptor) in enumerate(self.stored, FIRST_PASSED):
            os.dup2(descriptor, number)
        os.execve(self.command[0], self.command, self.environment | variables)

    def receive(self) -> dict[str, str]:
        """Reads a notice, and updates the store."""
        text, descriptors, _, _ = socket.recv_fds(self.notices, 4096, 64)
        notice = dict(re.findall(r"^(\w+)=(.*)", text.decode(), re.MULTILINE))
        name = notice.get("FDNAME", "stored")
        if notice.get("FDSTOREREMOVE") == "1":
            for entry in [entry for entry in self.stored if entry[0] == name]:
                self.stored.remove(entry)
                os.close(entry[1])
        for descriptor in descriptors:
            is_new = not any(os.path.sameopenfile(descriptor, other) for _, other in self.stored)
            if notice.get("FDSTORE") == "1" and is_new and len(self.stored) < self.capacity:
                self.stored.append((name, fcntl.fcntl(descriptor, fcntl.F_DUPFD_CLOEXEC, FIRST_STORED)))
            os.close(descriptor)
        return notice

    def supervise(self, pid: int) -> int:
        """Returns the exit status of the process, after ending it if it stops feeding the watchdog."""
        process, fed = os.pidfd_open(pid), time.monotonic()
        while True:
            remaining = max(0, fed + self.watchdog - time.monotonic()) if self.watchdog else None
            ready = select.select([self.notices.fileno(), process], [], [], remaining)[0]
            if self.notices.fileno() in ready:
                fed = time.monotonic() if self.receive().get("WATCHDOG") == "1" else fed
                continue
            if not ready:
                print("service: watchdog timeout", flush=True)
                os.kill(pid, signal.Signals[self.settings.get("WatchdogSignal", "SIGABRT")])
                os.kill(pid, signal.SIGCONT)
            os.close(process)
            return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])

    def run(self) -> None:
        for restarts in itertools.count():
            status = self.supervise(self.start())
            print(f"service: exited with status {status}", flush=True)
            if status == 0:
                return
            time.sleep(self.restart_delay(restarts))


if __name__ == "__main__":
    Service(Path(sys.argv[1]).read_text(), sys.argv[2]).run()
