"""Counts what a process does for each request. Unlike its CPU time, the counts hardly depend on the machine's load."""

import contextlib
import os
import subprocess
from collections.abc import Iterator

from harness.launch import program
from harness.observe import sum_metric

# perf's events. A virtual machine may have no count of instructions, and system calls need root.
EVENTS = {"Instructions": "instructions", "System calls": "raw_syscalls:sys_enter", "Thread switches": "cs"}
GO_METRICS = {"Allocations": "go_memstats_mallocs_total", "Bytes allocated": "go_memstats_alloc_bytes_total"}
NAMES = [*EVENTS, *GO_METRICS]


def parse_events(output: str) -> dict[str, float]:
    """Reads the output of perf stat -x, and omits the events that were not counted."""
    values = {row[2]: row[0] for line in output.splitlines() if len(row := line.split(",")) > 2}
    return {name: float(values[event]) for name, event in EVENTS.items() if values.get(event, "").isdigit()}


@contextlib.contextmanager
def counting(pid: int, admin: str | None) -> Iterator[dict[str, float]]:
    """Yields a dictionary that gets the counts when the with statement ends. admin is the URL of Rhumb's admin API."""

    def allocated() -> dict[str, float]:
        return {name: sum_metric(admin, metric) for name, metric in GO_METRICS.items()} if admin else {}

    counts: dict[str, float] = {}
    before = allocated()
    # perf counts for as long as cat runs, so the echo shows that it has begun.
    command = [program("perf"), "stat", "-x,", "-e", ",".join(EVENTS.values()), "-p", str(pid), "--", "cat"]
    pipe = subprocess.PIPE
    with subprocess.Popen(
        command, stdin=pipe, stdout=pipe, stderr=pipe, text=True, env=os.environ | {"LC_ALL": "C"}
    ) as perf:
        assert perf.stdin and perf.stdout
        with contextlib.suppress(BrokenPipeError):
            print(file=perf.stdin, flush=True)
        perf.stdout.readline()
        yield counts
        counts |= parse_events(perf.communicate()[1])
    counts |= {name: value - before[name] for name, value in allocated().items()}
