"""Runs the steps of a suite and prints their results."""

import sys
import time
from collections.abc import Callable

from harness.fleet import TOOLS, Failure


class Steps:
    def __init__(self, name_width: int) -> None:
        self.name_width = name_width
        self.began = time.monotonic()
        self.passed: dict[str, bool] = {}

    def run(self, name: str, step: Callable[[], str]) -> None:
        """Runs a step and prints what it returns, or its failure."""
        began = time.monotonic()
        try:
            self.passed[name], detail = True, step()
        except Failure as failure:
            self.passed[name], detail = False, str(failure)
        result = "ok" if self.passed[name] else "FAIL"
        print(f"{result:<5}{name:<{self.name_width}}{time.monotonic() - began:>4.0f} s  {detail}", flush=True)

    def finish(self) -> None:
        """Prints the overall result, and exits with an error if a step failed."""
        if failed := [name for name, passed in self.passed.items() if not passed]:
            sys.exit(f"\nFAIL: {', '.join(failed)}\nLogs are in {TOOLS}/logs")
        print(f"\nPASS: {len(self.passed)} steps, {time.monotonic() - self.began:.0f} s")
