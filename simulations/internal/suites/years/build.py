"""Builds this checkout, an earlier commit and pebble with a movable clock. The arguments name the last two."""

import os
import subprocess
import sys
import tempfile

from harness.fleet import ROOT
from suites.years.clock import write_overlay

FOLDER = ROOT / "bin/years"
CURRENT = FOLDER / "current/rhumb"
PREVIOUS = FOLDER / "previous/rhumb"
PEBBLE = FOLDER / "pebble"


def main(commit: str, pebble: str) -> None:
    FOLDER.mkdir(parents=True, exist_ok=True)
    flags = (f"-overlay={write_overlay(FOLDER)}", "-buildvcs=false")
    subprocess.check_call(["go", "build", *flags, "-o", CURRENT, "./cmd/rhumb"], cwd=ROOT)
    subprocess.check_call(["go", "install", *flags, pebble], env=os.environ | {"GOBIN": str(FOLDER)})
    with tempfile.TemporaryDirectory() as source:
        archive = subprocess.check_output(["git", "archive", commit], cwd=ROOT)
        subprocess.run(["tar", "-x"], input=archive, cwd=source, check=True)
        subprocess.check_call(["go", "build", *flags, "-o", PREVIOUS, "./cmd/rhumb"], cwd=source)


if __name__ == "__main__":
    main(*sys.argv[1:])
