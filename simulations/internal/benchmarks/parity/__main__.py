"""Compares untuned Rhumb with NGINX's least_conn, from a cold start. Fails if this build is worse in a row."""

import argparse
import asyncio
import multiprocessing
import os
import resource
import signal
import sys
import time
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import replace
from pathlib import Path

from benchmarks.arguments import positive
from benchmarks.parity import restarts
from benchmarks.parity.loads import Target
from benchmarks.parity.report import CANDIDATE, PREVIOUS, REFERENCE, Request, Runs, goal_table, shortfalls, table
from benchmarks.parity.rows import ROWS, Load, Row
from benchmarks.proxies import H2_PORT, Layout, start_nginx
from harness.fleet import HTTP_PORT, POD_PORT, ROOT, TOOLS, Fleet, die_with_parent, http_url, open_fleet
from harness.launch import LoneAgent, launch


def start_pods(fleet: Fleet, row: Row, proxies: Sequence[str]) -> dict[str, Layout]:
    """Gives each proxy a subnet with pods of its own."""
    layouts = {}
    for subnet, proxy in enumerate(proxies, 1):
        layout = layouts[proxy] = Layout(fleet, fleet.host(subnet, 1), [], tls=False)
        for number, pod in enumerate(row.pods, 1):
            layout.pods.append(fleet.host(subnet, 10 + number))
            pod.start(fleet, f"{proxy}-pod-{number}", layout.pods[-1])
    for layout in layouts.values():
        for pod, host in zip(row.pods, layout.pods, strict=True):
            fleet.wait_for(http_url(host, POD_PORT) + pod.ready_path)
    return layouts


def start_reference(layout: Layout, row: Row) -> Target:
    start_nginx(layout)
    return Target(
        model=row.model,
        http=f"{layout.host}:{HTTP_PORT}",
        grpc=f"{layout.host}:{H2_PORT}",
        health_url=http_url(layout.host) + row.pods[0].ready_path,
        # NGINX cannot read a sequence's ID, so sequences go straight to the pods.
        sticky=[f"{host}:{POD_PORT}" for host in layout.pods],
    )


def start_agent(layout: Layout, row: Row, name: str, binary: Path) -> Target:
    address = f"{layout.host}:{HTTP_PORT}"
    pods = [
        {"name": host} | {api: f"{host}:{port}" for api, port in pod.ports.items()}
        for pod, host in zip(row.pods, layout.pods, strict=True)
    ]
    settings = dict(row.settings)
    if row.profile:
        settings["profile"] = row.profile
    models = [{"name": row.model, **settings}] if settings else []
    agent = LoneAgent(
        name,
        layout.host,
        pods,
        counts=lambda found: found["model"] == row.model,
        settings={"models": models},
        binary=binary.resolve(),
    )
    launch(layout.fleet, agent)
    health_url = f"http://{address}/rhumb/health/{row.model}"
    return Target(model=row.model, http=address, grpc=address, health_url=health_url, sticky=[address])


def run_client(folder: Path, load: Load, target: Target) -> list[Request]:
    die_with_parent()
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    os.chdir(folder)
    return asyncio.run(load(target))


def send_load(fleet: Fleet, row: Row, targets: Mapping[str, Target], restarters: Sequence[restarts.Restart]) -> Runs:
    """Sends a row's load to all targets from the same moment, each from a process of its own."""
    with multiprocessing.get_context("fork").Pool(len(targets)) as pool:
        start = time.monotonic() + 0.5
        timed = [replace(target, start=start, seconds=row.seconds) for target in targets.values()]
        clients = [(fleet.folder, row.load, target) for target in timed]
        running = pool.starmap_async(run_client, clients, chunksize=1)
        for moment in row.restarts:
            running.wait(start + moment - time.monotonic())
            for restart in restarters:
                restart()
        return dict(zip(targets, running.get(), strict=True))


def measure_restarts(fleet: Fleet, row: Row, layouts: Mapping[str, Layout], binaries: Mapping[str, Path]) -> Runs:
    restarters = [
        restarts.start_nginx(layout) if proxy == REFERENCE else restarts.start_serve(layout, proxy, binaries[proxy])
        for proxy, layout in layouts.items()
    ]
    targets = {
        proxy: Target(model=row.model, http=f"{layout.host}:{HTTP_PORT}", grpc="", health_url="", sticky=[])
        for proxy, layout in layouts.items()
    }
    return send_load(fleet, row, targets, restarters)


def measure(name: str, round_number: int, proxies: Sequence[str], binaries: Mapping[str, Path]) -> Runs:
    row = ROWS[name]
    with open_fleet(next(iter(binaries.values())), f"parity/{name}-{round_number}") as fleet:
        layouts = start_pods(fleet, row, proxies)
        if row.restarts:
            return measure_restarts(fleet, row, layouts, binaries)
        targets = {
            proxy: start_reference(own, row) if proxy == REFERENCE else start_agent(own, row, proxy, binaries[proxy])
            for proxy, own in layouts.items()
        }
        return send_load(fleet, row, targets, restarters=[])


def print_progress(name: str, runs: Runs) -> None:
    for proxy, requests in runs.items():
        errors = Counter(request.error for request in requests if request.error)
        cause = f", most often: {errors.most_common(1)[0][0]}" if errors else ""
        print(f"{name}, {proxy}: {len(requests)} requests, {errors.total()} failed{cause}", file=sys.stderr)


def measure_round(
    names: Sequence[str], number: int, proxies: Sequence[str], binaries: Mapping[str, Path]
) -> Iterator[tuple[str, Runs]]:
    """Runs each row once. Those with goals come last, side by side."""
    with_goals = [name for name in names if ROWS[name].goals]
    for name in names:
        if name not in with_goals:
            yield name, measure(name, number, proxies, binaries)
    if with_goals:
        with ProcessPoolExecutor(len(with_goals), multiprocessing.get_context("fork"), die_with_parent) as pool:
            running = {name: pool.submit(measure, name, number, proxies, binaries) for name in with_goals}
        for name, future in running.items():
            yield name, future.result()


def print_tables(results: Mapping[str, Sequence[Runs]], compared: Sequence[str]) -> None:
    if plain := {name: rounds for name, rounds in results.items() if not ROWS[name].goals}:
        print(table(plain, compared, {name: ROWS[name].seconds for name in plain}), flush=True)
    if goals := [(name, goal, rounds) for name, rounds in results.items() for goal in ROWS[name].goals]:
        print("\n" + goal_table(goals, [REFERENCE, *compared]), flush=True)


def judge(row: Row, rounds: Sequence[Runs]) -> list[str]:
    if row.goals:
        return [goal.name for goal in row.goals if not goal.is_met(rounds)]
    return [] if row.proxy_bound else list(shortfalls(rounds, row.min_cold_ratio, row.seconds))


def main() -> None:
    parser = argparse.ArgumentParser(prog="make suite NAME=bench-parity", description=__doc__)
    add = parser.add_argument
    add("--row", action="append", choices=ROWS, help="run only this row; can be repeated")
    add("--rounds", type=positive, default=3, help="how often each row runs; 3 by default")
    add("--proxy", choices=(CANDIDATE, PREVIOUS), help="compare only this proxy with NGINX")
    add("--rhumb", type=Path, default=ROOT / "bin/rhumb", help="the binary of this build")
    add("--previous", type=Path, default=TOOLS / "release/rhumb", help="the binary of the previous release")
    args = parser.parse_args()
    binaries = {CANDIDATE: args.rhumb, PREVIOUS: args.previous}
    if args.proxy:
        binaries = {args.proxy: binaries[args.proxy]}
    for binary in binaries.values():
        if not binary.is_file():
            parser.error(f"{binary} does not exist")
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))

    proxies = [REFERENCE, *binaries]
    results: dict[str, list[Runs]] = {}
    names = list(dict.fromkeys(args.row or ROWS))
    try:
        for number in range(1, args.rounds + 1):
            print(f"Round {number} of {args.rounds}", file=sys.stderr)
            for name, runs in measure_round(names, number, proxies, binaries):
                results.setdefault(name, []).append(runs)
                print_progress(name, runs)
    finally:
        print_tables(results, list(binaries))
    if CANDIDATE not in proxies:
        return
    problems = [f"FAIL: {name}, {missed}" for name, rounds in results.items() for missed in judge(ROWS[name], rounds)]
    if problems:
        sys.exit("\n".join([*problems, f"Logs are in {TOOLS / 'logs/parity'}"]))


if __name__ == "__main__":
    main()
