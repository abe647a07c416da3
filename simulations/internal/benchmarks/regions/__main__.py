"""Races a fleet of three regions against geo DNS, and against one router over all of its pods."""

import argparse
import itertools
import sys
from collections.abc import Iterator
from pathlib import Path

from benchmarks.arguments import list_of, positive
from benchmarks.regions import report, verdict
from benchmarks.regions.conditions import Link, Slowdown, parse_share
from benchmarks.regions.loads import LOADS
from benchmarks.regions.race import LANES, Race
from benchmarks.regions.results import PREVIOUS, Run
from benchmarks.regions.situations import SITUATIONS
from benchmarks.routing.__main__ import EXIT_SHORTFALL, EXIT_UNFAIR
from harness.fleet import ROOT, TOOLS, open_fleet
from harness.machines import isolate


def list_traces(folder: str) -> list[Path]:
    if traces := sorted(Path(folder).glob("*.json")):
        return traces
    raise argparse.ArgumentTypeError(f"{folder} has no JSON files")


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="make suite NAME=bench-regions",
        description=__doc__,
        formatter_class=argparse.ArgumentDefaultsHelpFormatter,
    )
    add = parser.add_argument
    add("--situations", type=list_of(SITUATIONS), default=",".join(SITUATIONS), help="the situations to run")
    add("--loads", type=list_of(LOADS), default=",".join(LOADS), help="the loads to run")
    add("--routers", type=list_of(LANES), default="fleet,geo,smg,serve", help="the routers to run")
    add("--link", type=Link.parse, metavar="RATE,LOSS", help="limits the links between regions, and selects CUBIC")
    add("--later-link", type=Link.parse, metavar="RATE,LOSS", help="the same from the end of the warm-up")
    add("--slowdown", type=Slowdown.parse, metavar="REGION,FACTOR", help="slows pods from the end of the warm-up")
    add("--unstreamed", type=parse_share, default=0, metavar="SHARE", help="of the sessions, which do not stream")
    add("--seeds", type=int, nargs="+", default=[1, 2], help="each selects the requests of one run")
    add("--seconds", type=positive, default=270, help="length of a load")
    add("--together", type=positive, default=2, help="how many loads run at once")
    add("--traces", type=list_traces, default=[], help="a folder of WEKA's conversations, instead of generated ones")
    add("--rhumb", type=Path, default=ROOT / "bin/rhumb", help="the binary to judge")
    add("--previous", type=Path, help="the binary of an earlier release, which adds the router 'previous'")
    add("--results", type=Path, default=TOOLS / "logs/regions", help="the folder that gets a JSON file for each run")
    add("--report", type=Path, nargs="+", metavar="FILE", help="run nothing, and judge these finished runs together")
    options = parser.parse_args()
    if options.previous and PREVIOUS not in options.routers:
        options.routers.append(PREVIOUS)
    if PREVIOUS in options.routers and not (options.previous and options.previous.is_file()):
        parser.error("--previous must name the binary of an earlier release")
    return options


def run_races(options: argparse.Namespace) -> Iterator[Run]:
    isolate()
    options.results.mkdir(parents=True, exist_ok=True)
    starts = range(0, len(options.loads), options.together)
    batches = [options.loads[start : start + options.together] for start in starts]
    for seed, situation, loads in itertools.product(dict.fromkeys(options.seeds), options.situations, batches):
        print(f"Running {situation} with {', '.join(loads)}, seed {seed}", file=sys.stderr)
        with open_fleet(options.rhumb, "-".join(["regions", situation, *loads, str(seed)])) as fleet:
            runs = Race(fleet, situation, loads, seed, options).run()
        for run in runs:
            run.save(options.results)
            yield run


def read_run(path: Path) -> Run:
    try:
        return Run.read(path)
    except (OSError, ValueError, KeyError, TypeError) as error:
        sys.exit(f"{path} is not a finished run: {error}")


def judge(runs: list[Run]) -> int:
    """Prints the verdict, and returns the exit status."""
    unfair = [reason for run in runs for reason in verdict.find_unfairness(run)]
    shortfalls = list(verdict.find_shortfalls(runs))
    for label, lines in (("Not judged", list(verdict.find_gaps(runs))), ("FAIL", shortfalls), ("UNFAIR", unfair)):
        for line in lines:
            print(f"- {label}: {line}")
    if unfair:
        print("\nRepeat the unfair runs on an idle machine, with --together 1 or fewer --routers.")
        return EXIT_UNFAIR
    if shortfalls:
        return EXIT_SHORTFALL
    if verdict.group(runs):
        print("- PASS: the fleet met every bound that was judged")
    return 0


def main() -> None:
    options = parse_options()
    runs: dict[str, Run] = {}
    for run in map(read_run, options.report) if options.report else run_races(options):
        if run.name in runs:
            sys.exit(f"{run.name} is given twice: a verdict takes one run of each situation, load and seed")
        print(report.format_run(run), flush=True)
        runs[run.name] = run
    finished = list(runs.values())
    if cases := verdict.group(finished):
        print(report.format_ratios(cases))
    sys.exit(judge(finished))


if __name__ == "__main__":
    main()
