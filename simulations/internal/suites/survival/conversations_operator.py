"""Runs an operator's commands on the fleet with conversations."""

import json
import os
import subprocess
from collections.abc import Collection
from typing import Any

from harness.fleet import ADMIN_PORT, Failure, Fleet, get_json
from suites.survival.site import EXIT_CODES, verdict_of


class Operator:
    def __init__(self, fleet: Fleet) -> None:
        self.folder = fleet.folder
        self.admin = f"{fleet.directors[0]}:{ADMIN_PORT}"
        fleet.keygen("operator", "operator")
        (self.folder / "rhumb").symlink_to(fleet.rhumb)
        self.environment = os.environ | {
            "PATH": f"{self.folder}{os.pathsep}{os.environ['PATH']}",
            "RHUMB_ADMIN": self.admin,
            "RHUMB_OPERATOR": "operator",
        }

    def run(self, script: str, statuses: Collection[int] = (0,)) -> str:
        """Runs a shell script, and returns its output."""
        done = subprocess.run(
            ["sh", "-c", script], cwd=self.folder, env=self.environment, capture_output=True, text=True, check=False
        )
        with (self.folder / "commands.log").open("a") as log:
            log.write(f"$ {script}\n{done.stderr}{done.stdout}\n")
        if done.returncode not in statuses or not done.stdout:
            raise Failure(f"{script} exited with status {done.returncode}: {done.stderr}")
        return done.stdout

    def size(self, drill: str) -> Any:
        (self.folder / "q1.yaml").write_text(drill)
        return json.loads(self.run("rhumb drill run q1.yaml --size -o json", EXIT_CODES.values()))

    def what_if(self, region: str) -> str:
        loss = get_json(f"http://{self.admin}/api/v1/whatif?region={region}")["models"][0]["loss"]
        return verdict_of(loss)
