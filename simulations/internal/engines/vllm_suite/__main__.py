"""Tests Rhumb with real vLLM: the differential suite, benchmark tools, and faults under load."""

import argparse
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from fleet import ROOT, TOOLS, Failure, open_fleet
from vllm_suite import launcher
from vllm_suite.benchmarks import BENCHMARKS
from vllm_suite.differential import OPENAI_CLIENTS, differential
from vllm_suite.faults import FAULTS
from vllm_suite.region import Region

DIFFERENTIAL = "differential"
PACED_STEPS: dict[str, Callable[[Region], str | None]] = {
    step.__name__.replace("_", "-"): step for step in (*BENCHMARKS, *FAULTS)
}


def run_step(name: str, step: Callable[[], str]) -> bool:
    """Runs a step, prints its result and reports whether it passed."""
    began = time.monotonic()
    try:
        passed, detail = True, step()
    except Failure as failure:
        passed, detail = False, str(failure)
    print(f"{'ok' if passed else 'FAIL':<5}{name:<16}{time.monotonic() - began:>4.0f} s  {detail}", flush=True)
    return passed


def run_paced(region: Region, name: str) -> str:
    return PACED_STEPS[name](region) or region.summary()


def main() -> None:
    steps = [DIFFERENTIAL, *PACED_STEPS]
    parser = argparse.ArgumentParser(prog="vllm_suite", description=__doc__)
    parser.add_argument("--rhumb", type=Path, default=ROOT / "bin/rhumb", help="the binary to test")
    parser.add_argument("--step", action="append", choices=steps, help="run only this step; may be repeated")
    parser.add_argument("--client", action="append", choices=OPENAI_CLIENTS, help="compare only this client")
    parser.add_argument("--cases", default="", metavar="TEXT", help="compare only the cases whose names contain TEXT")
    args = parser.parse_args()
    selected = args.step or steps

    launcher.prepare()
    began = time.monotonic()
    passed: dict[str, bool] = {}
    if DIFFERENTIAL in selected:
        with open_fleet(args.rhumb, "vllm-differential") as fleet:
            passed[DIFFERENTIAL] = run_step(DIFFERENTIAL, partial(differential, fleet, args.client, args.cases))
    if paced := [name for name in PACED_STEPS if name in selected]:
        with open_fleet(args.rhumb, "vllm-paced") as fleet:
            region = Region(fleet)
            for name in paced:
                passed[name] = run_step(name, partial(run_paced, region, name))
    if failed := [name for name, ok in passed.items() if not ok]:
        sys.exit(f"\nFAIL: {', '.join(failed)}\nLogs are in {TOOLS}/logs")
    print(f"\nPASS: {len(passed)} steps, {time.monotonic() - began:.0f} s")


if __name__ == "__main__":
    main()
