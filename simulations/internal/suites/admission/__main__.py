"""Checks admission and balancing without settings, on real vLLM, Triton and Ollama."""

import argparse
from functools import partial
from pathlib import Path

from harness.fleet import ROOT, open_fleet
from harness.steps import Steps
from suites.admission.context import long_context
from suites.admission.drill_load import drill_load
from suites.admission.grpc_caches import grpc_caches
from suites.admission.on_demand import burst, loading
from suites.admission.priority import priority
from suites.admission.shared_prompt import shared_prompt

STEPS = {
    step.__name__.replace("_", "-"): step
    for step in (long_context, drill_load, priority, grpc_caches, burst, loading, shared_prompt)
}


def main() -> None:
    parser = argparse.ArgumentParser(prog="make suite NAME=admission", description=__doc__)
    parser.add_argument("--rhumb", type=Path, default=ROOT / "bin/rhumb", help="the binary to test")
    parser.add_argument("--step", action="append", choices=STEPS, help="run only this step; may be repeated")
    args = parser.parse_args()
    steps = Steps(name_width=14)
    for name in args.step or STEPS:
        with open_fleet(args.rhumb, f"admission-{name}") as fleet:
            steps.run(name, partial(STEPS[name], fleet))
    steps.finish()


if __name__ == "__main__":
    main()
