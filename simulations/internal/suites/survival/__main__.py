"""Exports, sizes and rehearses the loss of a region on untuned fleets, and then kills that region."""

import argparse
import os
import sys
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from harness.fleet import ROOT, open_fleet
from harness.steps import Steps
from suites.survival.engines import ENGINES
from suites.survival.lanes import run_rounds
from suites.survival.scenario import Scenario
from suites.survival.unlike import FIRST_COPY, UnlikeScenario

Step = Callable[[Any], str]

ALIKE_STEPS: dict[str, Step] = {
    "prove": Scenario.prove,
    "game-day": Scenario.game_day,
    "loss": Scenario.loss,
    "sized": partial(Scenario.resized, share=1, want="survives"),
    "fewer": partial(Scenario.resized, share=0.75, want="fails"),
}
UNLIKE_STEPS: dict[str, Step] = {
    "single-copy": UnlikeScenario.single_copy,
    "prove": UnlikeScenario.prove,
    "game-day": UnlikeScenario.game_day,
    "second-copy": UnlikeScenario.second_copy,
    "loss": UnlikeScenario.loss,
    "sized": UnlikeScenario.sized,
    "sized-adapter": partial(UnlikeScenario.sized, region=FIRST_COPY),
}
STEPS = dict.fromkeys(ENGINES, ALIKE_STEPS) | {"unlike": UNLIKE_STEPS, "conversations": {}}
LOADS = dict.fromkeys(STEPS, (70, 120)) | {"conversations": (50, 85)}
REAL_ENGINES = ("llama-server", "triton")
# The fleets of one kind take these lanes in turn, and the lanes of a round run side by side. Fleets whose latency is
# compared to within milliseconds need idle cores, and so does llama-server to keep its pace.
LANES = {"conversations": (1, 2), "unlike": (3, 4), "stand-in": (5,), "triton": (6,), "llama-server": (7,)}
ROUNDS = ((1, 2, 3, 4), (5, 6), (7,))


def run_fleet(rhumb: Path, kind: str, load: int, names: Sequence[str]) -> None:
    usual = ["prove", "game-day", "loss"] if kind in REAL_ENGINES else list(STEPS[kind])  # more pods take too much CPU
    names = names or usual
    steps = Steps(name_width=28)
    with open_fleet(rhumb, f"survival-{kind}-{load}-{names[-1]}") as fleet:
        scenario = Scenario(fleet, ENGINES[kind], load / 100) if kind in ENGINES else UnlikeScenario(fleet, load / 100)
        steps.run(f"{kind} {load}% peak", scenario.peak)
        for name in names:
            steps.run(f"{kind} {load}% {name}", partial(STEPS[kind][name], scenario))
    steps.finish()


def fleet_command(rhumb: Path, kind: str, load: int, names: Sequence[str]) -> list[str]:
    if kind == "conversations":
        return [sys.executable, "-m", "suites.survival.conversations", f"--rhumb={rhumb}", f"--fill={load / 100}"]
    steps = (f"--step={name}" for name in names)
    return [sys.executable, "-m", "suites.survival", f"--rhumb={rhumb}", f"--engine={kind}", f"--load={load}", *steps]


def main() -> None:
    parser = argparse.ArgumentParser(prog="make suite NAME=survival", description=__doc__)
    parser.add_argument("--rhumb", type=Path, default=ROOT / "bin/rhumb", help="the binary to test")
    parser.add_argument("--engine", action="append", choices=STEPS, help="run only these fleets; may be repeated")
    parser.add_argument("--load", action="append", type=int, help="percent of the survivors' throughput, or of caches")
    parser.add_argument(
        "--step",
        action="append",
        default=[],
        choices=ALIKE_STEPS | UNLIKE_STEPS,
        help="run only this after the peak, on the fleets that have it; may be repeated",
    )
    args = parser.parse_args()
    os.environ.update(OMP_NUM_THREADS="1", MKL_NUM_THREADS="1")
    able = [kind for kind in LANES if set(args.step) <= set(STEPS[kind])]
    kinds = args.engine or able
    if not able or not set(kinds) <= set(able):
        parser.error(f"--step: the fleets that have all of these steps are: {', '.join(able) or 'none'}")
    is_one_fleet = len(kinds) == len(args.load or ()) == 1
    if is_one_fleet and kinds != ["conversations"]:
        run_fleet(args.rhumb, kinds[0], args.load[0], args.step)
        return
    lanes: dict[int, dict[str, list[str]]] = {}
    for kind in kinds:
        for n, load in enumerate(args.load or LOADS[kind]):
            lane = lanes.setdefault(LANES[kind][n % len(LANES[kind])], {})
            lane[f"{kind} {load}%"] = fleet_command(args.rhumb, kind, load, args.step)
    run_rounds([[lanes[n] for n in numbers if n in lanes] for numbers in ROUNDS])


if __name__ == "__main__":
    main()
