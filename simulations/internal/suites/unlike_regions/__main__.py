"""Uses three regions with different engines and models as one server, with real SDKs and default settings."""

import argparse
from functools import partial
from pathlib import Path

from harness.fleet import ROOT, open_fleet
from harness.machines import isolate
from harness.steps import Steps
from suites.unlike_regions.job import job
from suites.unlike_regions.models import models
from suites.unlike_regions.regions import Regions
from suites.unlike_regions.upgrade import upgrade

STEPS = {"models": models, "job": job, "upgrade": upgrade}


def main() -> None:
    parser = argparse.ArgumentParser(prog="make suite NAME=fleet", description=__doc__)
    parser.add_argument("--rhumb", type=Path, default=ROOT / "bin/rhumb", help="the binary to test, named rhumb")
    parser.add_argument("--step", action="append", choices=STEPS, help="run only this step; may be repeated")
    args = parser.parse_args()
    isolate()
    steps = Steps(name_width=10)
    with open_fleet(args.rhumb, "fleet") as fleet:
        regions = Regions(fleet)
        for name in args.step or STEPS:
            steps.run(name, partial(STEPS[name], regions))
    steps.finish()


if __name__ == "__main__":
    main()
