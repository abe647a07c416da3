"""Exports, sizes and rehearses the loss of a region on untuned fleets, and then kills that region."""

import argparse
import itertools
import os
from collections.abc import Callable
from functools import partial
from pathlib import Path

from harness.fleet import ROOT, open_fleet
from harness.steps import Steps
from suites.survival.engines import ENGINES
from suites.survival.scenario import Scenario

STEPS: dict[str, Callable[[Scenario], str]] = {
    "prove": Scenario.prove,
    "game-day": Scenario.game_day,
    "loss": Scenario.loss,
    "sized": partial(Scenario.resized, share=1, want="survives"),
    "fewer": partial(Scenario.resized, share=0.75, want="fails"),
}


def main() -> None:
    parser = argparse.ArgumentParser(prog="make test-survival", description=__doc__)
    parser.add_argument("--rhumb", type=Path, default=ROOT / "bin/rhumb", help="the binary to test")
    parser.add_argument("--engine", action="append", choices=ENGINES, help="use only these pods; may be repeated")
    parser.add_argument("--load", action="append", type=int, help="percent of the survivors' throughput")
    parser.add_argument("--step", action="append", choices=STEPS, help="run only this after the peak; may be repeated")
    args = parser.parse_args()
    os.environ.update(OMP_NUM_THREADS="1", MKL_NUM_THREADS="1")
    steps = Steps(name_width=28)
    for engine, load in itertools.product(args.engine or ENGINES, args.load or (70, 120)):
        usual = list(STEPS) if engine == "stand-in" else ["prove", "game-day", "loss"]  # real pods take too much CPU
        names = args.step or usual
        with open_fleet(args.rhumb, f"survival-{engine}-{load}-{names[-1]}") as fleet:
            scenario = Scenario(fleet, ENGINES[engine], load / 100)
            steps.run(f"{engine} {load}% peak", scenario.peak)
            for name in names:
                steps.run(f"{engine} {load}% {name}", partial(STEPS[name], scenario))
    steps.finish()


if __name__ == "__main__":
    main()
