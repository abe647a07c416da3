"""Runs the commands of a page of the manual in a shell, and compares their output with the page.

A page shows them in blocks of the language "console". A command starts with "$ ", and the lines below it must appear
in its output, in order. In those lines "…" stands for any text, a number for any number, and spaces for any spaces.
"""

import os
import re
import subprocess
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from harness.fleet import STARTUP_SECONDS, Failure, Fleet, die_with_parent


@dataclass
class Step:
    section: str  # the heading above the command
    command: str
    expected: list[str] = field(default_factory=list)

    def missing_line(self, output: str) -> str | None:
        """Returns the first expected line that output lacks."""
        lines = iter(output.splitlines())
        for want in self.expected:
            pattern = ".*".join(re.escape(part) for part in " ".join(want.split()).split("…"))
            matches = re.compile(re.sub(r"\d+(\\\.\d+)?", r"\\d+(\\.\\d+)?", pattern)).fullmatch
            if not any(matches(" ".join(line.split())) for line in lines):
                return want
        return None


def read_steps(page: Path) -> list[Step]:
    steps: list[Step] = []
    section, language = "", None
    for line in page.read_text().splitlines():
        if line.startswith("```"):
            language = line[3:] if language is None else None
        elif language is None and line.startswith("#"):
            section = line.lstrip("# ")
        elif language != "console" or line.strip() in ("", "…"):
            continue
        elif steps and steps[-1].command.endswith("\\"):
            steps[-1].command += "\n" + line
        elif line.startswith("$ "):
            steps.append(Step(section, line[2:]))
        else:
            steps[-1].expected.append(line)
    return steps


class Terminal:
    """A user's shell, with an empty home directory. The fleet stops it together with its background jobs."""

    def __init__(
        self, fleet: Fleet, name: str, prefix: Sequence[str] = (), environment: Mapping[str, str] | None = None
    ) -> None:
        """Starts bash, under a command such as ip netns exec NAME if prefix is given."""
        self.fleet = fleet
        self.home = fleet.folder / name
        self.home.mkdir()
        self.log = fleet.folder / f"{name}.log"
        path = f"{fleet.rhumb.parent}:{os.environ['PATH']}"
        with self.log.open("ab") as log:
            self.shell = subprocess.Popen(
                [*prefix, "bash", "-o", "pipefail"],
                cwd=self.home,
                env={"HOME": str(self.home), "PATH": path, **(environment or {})},
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
                process_group=0,
                preexec_fn=die_with_parent,
            )
        fleet.processes[name] = self.shell

    def run(self, step: Step) -> str:
        """Runs a step and returns its output. A background job has until the timeout to print what is expected."""
        print(f"$ {step.command}", flush=True)
        start = self.log.stat().st_size
        assert self.shell.stdin
        self.shell.stdin.write(f"{{ {step.command}\n}} </dev/null; printf '\\n[exit %d]\\n' $?\n".encode())
        self.shell.stdin.flush()
        deadline = time.monotonic() + STARTUP_SECONDS
        while True:
            self.fleet.check_running()
            text = self.log.read_bytes()[start:].decode(errors="replace")
            status = re.search(r"\n\[exit (\d+)\]\n", text)
            output = text.replace(status[0], "") if status else text
            missing = step.missing_line(output)
            if status and status[1] != "0":
                raise Failure(f"the command exited with status {status[1]}:\n{output}")
            if status and missing is None:
                print(output.rstrip(), flush=True)
                return output
            if time.monotonic() > deadline or (status and not step.command.endswith("&")):
                problem = "did not end" if missing is None else f"did not print {missing!r}"
                raise Failure(f"the command {problem}; its output is:\n{output}")
            time.sleep(0.1)
