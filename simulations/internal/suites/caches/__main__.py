"""Runs coding conversations that outgrow the pods' caches. The rows of a step run side by side."""

import argparse
import contextlib
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import NamedTuple

from benchmarks.arguments import list_of, positive_number
from harness.fleet import ROOT, Fleet, open_fleet
from harness.steps import Steps
from suites.caches import conversations, loss, regions, rivals
from suites.caches.clients import Load
from suites.caches.sites import DEFAULT, PREVIOUS, WAIT
from suites.vllm import launcher


class Step(NamedTuple):
    run: Callable[[dict[str, Fleet], Load], str]
    rows: tuple[str, ...]  # unless others are chosen
    speed: float


OWN_ROWS = (WAIT, DEFAULT, PREVIOUS)
ROWS = (*OWN_ROWS, *rivals.RIVALS)
STEPS = {
    "vllm": Step(rivals.run, (WAIT, *rivals.RIVALS), speed=1),
    "loss": Step(loss.run, OWN_ROWS, speed=1),
    "regions": Step(regions.run, (DEFAULT, PREVIOUS), speed=3),
}


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="make suite NAME=caches", description=__doc__)
    add = parser.add_argument
    add("--rhumb", type=Path, default=ROOT / "bin/rhumb", help="the binary to test")
    add("--previous", type=Path, help="the binary of an earlier release, for the row 'previous'")
    add("--step", action="append", choices=STEPS, help="run only this step; may be repeated")
    add("--rows", type=list_of(ROWS), default=[], help=f"some of {','.join(ROWS)}, instead of the step's own")
    add(
        "--traces",
        type=Path,
        help="the folder of make suite NAME=bench-routing; without it, conversations are generated",
    )
    add("--seed", type=int, default=1, help="selects the conversations")
    add("--speed", type=positive_number, help="of pods and clients, but not Rhumb's timers (default: 1; regions: 3)")
    options = parser.parse_args()
    options.files = sorted(options.traces.glob("agents/*.json")) if options.traces else []
    if options.traces and not options.files:
        parser.error(f"--traces: {options.traces} has no files agents/*.json")
    if options.previous and not options.previous.is_file():
        parser.error(f"--previous: {options.previous} is not a file")
    if PREVIOUS in options.rows and not options.previous:
        parser.error(f"the row {PREVIOUS} needs --previous")
    if set(options.rows) & set(rivals.RIVALS) and options.step != ["vllm"]:
        parser.error(f"the rows {' and '.join(rivals.RIVALS)} need --step vllm")
    return options


def main() -> None:
    options = parse_options()
    launcher.prepare()
    sample = conversations.sample(options.files, options.seed)
    print(f"{len(sample)} {'recorded' if options.files else 'generated'} conversations", flush=True)
    binaries = dict.fromkeys(ROWS, options.rhumb) | {PREVIOUS: options.previous}
    steps = Steps(name_width=9)
    for name in options.step or STEPS:
        step = STEPS[name]
        rows = [row for row in options.rows or step.rows if binaries[row]]
        with contextlib.ExitStack() as stack:
            fleets = {row: stack.enter_context(open_fleet(binaries[row], f"caches-{name}-{row}")) for row in rows}
            steps.run(name, partial(step.run, fleets, Load(sample, options.seed, options.speed or step.speed)))
    steps.finish()


if __name__ == "__main__":
    main()
