"""Races Rhumb against other LLM routers, on workers of NVIDIA Dynamo's mocker."""

import argparse
import itertools
import sys
from collections.abc import Iterator
from pathlib import Path

from benchmarks.arguments import list_of, positive, positive_number
from benchmarks.routing import race, report, verdict
from benchmarks.routing.lanes import GATEWAYS, MAX_PODS, PREVIOUS, RIVALS
from benchmarks.routing.loads import LOADS
from benchmarks.routing.results import Run, Series
from harness.fleet import ROOT, TOOLS, open_fleet
from harness.machines import isolate

EXIT_SHORTFALL = 1
EXIT_UNFAIR = 3


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="make suite NAME=bench-routing",
        description=__doc__,
        formatter_class=argparse.ArgumentDefaultsHelpFormatter,
    )
    routers = [*GATEWAYS, *RIVALS]
    traces = [load.trace for load in LOADS.values() if load.trace]
    add = parser.add_argument
    add("--traces", type=Path, help=f"a folder with the public traces: {', '.join(traces)}")
    add("--loads", type=list_of(LOADS), help=f"some of {','.join(LOADS)}, instead of all that are available")
    add("--routers", type=list_of(routers), default=",".join(["rhumb", *RIVALS]), help=f"some of {','.join(routers)}")
    add("--rhumb", type=Path, default=ROOT / "bin/rhumb", help="the binary to judge")
    add("--previous", type=Path, help="the binary of an earlier release, which adds the router 'previous'")
    add("--seeds", type=int, nargs="+", default=[1, 2, 3], help="each selects the requests of one run of each load")
    add("--pods", type=positive, default=8, help="workers of each router")
    add("--seconds", type=positive, default=200, help="length of a load in the engine's time")
    add("--speed", type=positive_number, default=1, help="how much faster than real time the engines and loads run")
    add("--results", type=Path, default=TOOLS / "logs/routing", help="the folder that gets LOAD-SEED.json for each run")
    add("--report", type=Path, nargs="+", metavar="FILE", help="run nothing, and judge these finished runs together")
    options = parser.parse_args()
    if options.pods > MAX_PODS:
        parser.error(f"--pods must be at most {MAX_PODS}")
    if options.traces and not options.traces.is_dir():
        parser.error(f"--traces: {options.traces} is not a folder")
    if options.previous and PREVIOUS not in options.routers:
        options.routers.append(PREVIOUS)
    if PREVIOUS in options.routers and not (options.previous and options.previous.is_file()):
        parser.error("--previous must name the binary of an earlier release")
    return options


def choose_loads(options: argparse.Namespace) -> Iterator[str]:
    for name in options.loads or LOADS:
        trace = LOADS[name].trace
        if not trace or (options.traces and (options.traces / trace).exists()):
            yield name
        elif options.loads:
            sys.exit(f"the load {name} needs --traces, a folder that contains {trace}")
        else:
            print(f"Leaving out {name}: it needs --traces, a folder that contains {trace}", file=sys.stderr)


def run_races(options: argparse.Namespace) -> Iterator[Run]:
    isolate()  # some routers listen on all addresses
    options.results.mkdir(parents=True, exist_ok=True)
    for seed, load in itertools.product(dict.fromkeys(options.seeds), choose_loads(options)):
        print(f"Running {load}, seed {seed}, for {options.results}", file=sys.stderr)
        with open_fleet(options.rhumb, f"routing-{load}-{seed}") as fleet:
            run = race.run(fleet, load, seed, options)
        run.save(options.results)
        yield run


def read_runs(paths: list[Path]) -> list[Run]:
    runs: dict[str, Run] = {}
    for path in paths:
        try:
            run = Run.read(path)
        except (OSError, ValueError, KeyError, TypeError) as error:
            sys.exit(f"{path} is not a finished run: {error}")
        if run.name in runs:
            sys.exit(f"{path} is a second run of {run.load} with seed {run.seed}: a report takes one of each")
        for other in runs.values():
            if other.load == run.load and other.settings != run.settings:
                sys.exit(f"{path} does not repeat {other.name}: it has {run.settings}, instead of {other.settings}")
        runs[run.name] = run
    return list(runs.values())


def judge(loads: list[Series]) -> int:
    """Prints the verdict, and returns the exit status."""
    unfair = [reason for series in loads for run in series.runs for reason in verdict.find_unfairness(run)]
    shortfalls = list(verdict.find_shortfalls(loads))
    for label, lines in (("Not judged", list(verdict.find_gaps(loads))), ("FAIL", shortfalls), ("UNFAIR", unfair)):
        for line in lines:
            print(f"- {label}: {line}")
    if unfair:
        print("\nRepeat the unfair runs on an idle machine, with fewer --routers or at a lower --speed.")
        return EXIT_UNFAIR
    if shortfalls:
        return EXIT_SHORTFALL
    if verdict.is_judged(loads):
        print("- PASS: Rhumb met every bound that was judged")
    return 0


def main() -> None:
    options = parse_options()
    loads = verdict.group(read_runs(options.report) if options.report else list(run_races(options)))
    for series in loads:
        print(report.format_load(series))
    if len(loads) > 1:
        print(report.format_summary(loads))
    sys.exit(judge(loads))


if __name__ == "__main__":
    main()
