"""Measures how busy the machine is during a race."""

import os
import time
from pathlib import Path
from statistics import mean
from typing import NamedTuple

from harness.fleet import Fleet, cpu_seconds


class Usage(NamedTuple):
    load_average: float
    cpu_busy: float
    cores: dict[str, float]


def idle_seconds() -> float:
    """Returns the mean idle time of the CPUs that this process may use."""
    names = {f"cpu{number}" for number in os.sched_getaffinity(0)}
    rows = [line.split() for line in Path("/proc/stat").read_text().splitlines()]
    ticks = [int(row[4]) + int(row[5]) for row in rows if row[0] in names]  # idle, and waiting for I/O
    return mean(ticks) / os.sysconf("SC_CLK_TCK")


def watch(fleet: Fleet, seconds: float) -> Usage:
    began = time.monotonic()
    idle_before = idle_seconds()
    used_before = {name: cpu_seconds(process) for name, process in fleet.processes.items()}
    load_averages = []
    while (elapsed := time.monotonic() - began) < seconds:
        time.sleep(1)
        load_averages.append(os.getloadavg()[0])
    return Usage(
        load_average=mean(load_averages),
        cpu_busy=1 - (idle_seconds() - idle_before) / elapsed,
        cores={name: (cpu_seconds(fleet.processes[name]) - used) / elapsed for name, used in used_before.items()},
    )
