"""Runs fleets side by side, each in a process of its own."""

import contextlib
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence

from harness.fleet import TOOLS, die_with_parent

# Lanes begin at different times, so that their fleets do not start, simulate or test their load at once.
STAGGER_SECONDS = 20

Lane = Mapping[str, Sequence[str]]  # named commands, which run in order


def run_lanes(lanes: Sequence[Lane]) -> list[str]:
    """Runs the lanes side by side, and returns the names of the commands that have failed."""
    began = time.monotonic()
    started: dict[str, subprocess.Popen[bytes]] = {}

    def is_unfinished(name: str) -> bool:
        return name not in started or started[name].poll() is None

    with contextlib.ExitStack() as cleanups:
        while any(is_unfinished(name) for lane in lanes for name in lane):
            for lane in lanes[: 1 + int((time.monotonic() - began) / STAGGER_SECONDS)]:
                name = next(filter(is_unfinished, lane), None)
                if name and name not in started:
                    started[name] = cleanups.enter_context(subprocess.Popen(lane[name], preexec_fn=die_with_parent))
                    cleanups.callback(started[name].terminate)
            time.sleep(1)
    return [name for name, process in started.items() if process.returncode]


def run_rounds(rounds: Sequence[Sequence[Lane]]) -> None:
    """Runs one round of lanes after another, and exits with an error if any command has failed."""
    began = time.monotonic()
    fleets = sum(len(lane) for lanes in rounds for lane in lanes)
    if failed := [name for lanes in rounds for name in run_lanes(lanes)]:
        sys.exit(f"\nFAIL: {len(failed)} of {fleets} fleets: {', '.join(failed)}\nLogs are in {TOOLS}/logs")
    print(f"\nPASS: all {fleets} fleets, {time.monotonic() - began:.0f} s")
