"""Tests Rhumb with real vLLM: the differential suite, benchmark tools, faults under load, and cache hits."""

import argparse
from collections.abc import Callable
from functools import partial
from pathlib import Path

from harness.fleet import ROOT, open_fleet
from harness.steps import Steps
from suites.vllm import launcher
from suites.vllm.benchmarks import BENCHMARKS
from suites.vllm.differential import OPENAI_CLIENTS, differential
from suites.vllm.documents import documents
from suites.vllm.faults import FAULTS
from suites.vllm.images import images
from suites.vllm.ranks import ranks
from suites.vllm.region import Region
from suites.vllm.tenants import tenants

DIFFERENTIAL = "differential"
CACHE_STEPS = {"documents": documents, "ranks": ranks, "tenants": tenants, "images": images}
PACED_STEPS: dict[str, Callable[[Region], str | None]] = {
    step.__name__.replace("_", "-"): step for step in (*BENCHMARKS, *FAULTS)
}


def run_paced(region: Region, name: str) -> str:
    return PACED_STEPS[name](region) or region.summary()


def main() -> None:
    names = [DIFFERENTIAL, *PACED_STEPS, *CACHE_STEPS]
    parser = argparse.ArgumentParser(prog="make suite NAME=vllm", description=__doc__)
    parser.add_argument("--rhumb", type=Path, default=ROOT / "bin/rhumb", help="the binary to test")
    parser.add_argument("--step", action="append", choices=names, help="run only this step; may be repeated")
    parser.add_argument("--client", action="append", choices=OPENAI_CLIENTS, help="compare only this client")
    parser.add_argument("--cases", default="", metavar="TEXT", help="compare only the cases whose names contain TEXT")
    args = parser.parse_args()
    selected = args.step or names

    launcher.prepare()
    steps = Steps(name_width=16)
    if DIFFERENTIAL in selected:
        with open_fleet(args.rhumb, "vllm-differential") as fleet:
            steps.run(DIFFERENTIAL, partial(differential, fleet, args.client, args.cases))
    if paced := [name for name in PACED_STEPS if name in selected]:
        with open_fleet(args.rhumb, "vllm-paced") as fleet:
            region = Region(fleet)
            for name in paced:
                steps.run(name, partial(run_paced, region, name))
    for name in filter(selected.__contains__, CACHE_STEPS):
        with open_fleet(args.rhumb, f"vllm-{name}") as fleet:
            steps.run(name, partial(CACHE_STEPS[name], fleet))
    steps.finish()


if __name__ == "__main__":
    main()
