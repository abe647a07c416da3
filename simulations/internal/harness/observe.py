"""Observes running servers: their metrics, their child processes and changes of their state."""

import re
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

from harness.fleet import Failure, Process


def wait_until(condition: Callable[[], Any], what: str, seconds: float = 60) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            raise Failure(f"waited {seconds} s until {what}")
        time.sleep(0.2)


def sum_metric(url: str, series: str) -> float:
    """Adds the samples of a metrics page whose name and labels start with the regular expression series."""
    with urllib.request.urlopen(url + "/metrics", timeout=30) as response:
        page = response.read().decode()
    return sum(map(float, re.findall(rf"^{series}.* (\S+)$", page, re.MULTILINE)))


def find_child(parent: Process, name: str) -> int:
    """Returns the ID of the child process that has name in its command line."""
    for children in Path(f"/proc/{parent.pid}/task").glob("*/children"):
        for child in children.read_text().split():
            if name in Path(f"/proc/{child}/cmdline").read_text():
                return int(child)
    raise Failure(f"process {parent.pid} has no child named {name}")
