"""Makes an engine as slow as on a weak machine, without using the CPU, by stopping and continuing its process."""

import os
import signal
import threading
import time
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Self

# After each stop, a process runs at least this long, so that one which also serves HTTP keeps answering probes.
SHORTEST_RUN_CPU_SECONDS = 0.002
LONGEST_RUN_SECONDS = 0.05


@dataclass(frozen=True)
class Phase:
    seconds: float
    share: float = 0  # of one core; at 0, the process gets only its shortest runs


def cpu_seconds(pid: int) -> float:
    """Returns the CPU time of a process, more finely than /proc does."""
    clock = (~pid << 3) | 2  # as from clock_getcpuclockid(3), which Python lacks
    return time.clock_gettime(clock)


class Throttle:
    """Takes processes through phases, from the call of start until the last phase or the with statement ends."""

    def __init__(self, pids: Sequence[int], *phases: Phase, stop_seconds: float) -> None:
        self.stop_seconds = stop_seconds
        self.phases = phases
        self.released = threading.Event()
        self.threads = [threading.Thread(target=self.limit, args=(pid,), daemon=True) for pid in pids]

    def start(self) -> None:
        for thread in self.threads:
            thread.start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.released.set()
        for thread in self.threads:
            if thread.is_alive():
                thread.join()

    def limit(self, pid: int) -> None:
        for phase in self.phases:
            began, used_before = time.monotonic(), cpu_seconds(pid)
            while (elapsed := time.monotonic() - began) < phase.seconds and not self.released.is_set():
                if cpu_seconds(pid) - used_before > phase.share * elapsed:
                    os.kill(pid, signal.SIGSTOP)
                    self.released.wait(self.stop_seconds)
                    os.kill(pid, signal.SIGCONT)
                let_run(pid)


def let_run(pid: int) -> None:
    """Waits until a process has had its shortest run, or seems to be idle."""
    goal = cpu_seconds(pid) + SHORTEST_RUN_CPU_SECONDS
    deadline = time.monotonic() + LONGEST_RUN_SECONDS
    while cpu_seconds(pid) < goal and time.monotonic() < deadline:
        time.sleep(SHORTEST_RUN_CPU_SECONDS)
