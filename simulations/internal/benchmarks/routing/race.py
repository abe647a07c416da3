"""Runs one load through all routers at once."""

import argparse
import json
import time

from benchmarks.routing import lanes, loads, machine, model
from benchmarks.routing.mocker import Lane
from benchmarks.routing.prompts import Call
from benchmarks.routing.results import Request, Run, percentile, summarize
from harness.fleet import ROOT, Failure, Fleet
from harness.launch import count_missing_tokens

DRAIN_SECONDS = 40  # of the engine's time, after which a request is unfinished
SETTLE_SECONDS = 2  # for gossip
REQUESTS_FILE = "requests.log"  # named so that it is kept with the logs


def start_replay(fleet: Fleet, started: list[Lane], calls: list[Call], seed: int, options: argparse.Namespace) -> None:
    speed = options.speed
    plan = {
        "lanes": [lane.urls for lane in started],
        "seed": seed,
        "length": options.seconds / speed,
        "drain": DRAIN_SECONDS / speed,
        "calls": [
            {"at": call.at / speed, "after": call.after, "pause": call.pause / speed, "body": call.body()}
            for call in calls
        ],
    }
    (fleet.folder / "plan.json").write_text(json.dumps(plan))
    fleet.start("replay", ROOT / "bin/racereplay", "plan.json", REQUESTS_FILE)


def finish_replay(fleet: Fleet) -> list[list[Request]]:
    if status := fleet.processes["replay"].wait():
        raise Failure(f"the replay exited with status {status}")
    del fleet.processes["replay"]
    fleet.check_running()
    return list(json.loads((fleet.folder / REQUESTS_FILE).read_text()))


def count_fallbacks(started: list[Lane]) -> int:
    return sum(count_missing_tokens(lane.hosts[0]) for lane in started if lane.name == "vllm-router")


def sending_seconds(calls: list[Call], seconds: float) -> float:
    """Returns how long requests are sent. A sample with fixed times may end early."""
    follows_answers = any(call.pause for call in calls)
    return seconds if follows_answers else min(seconds, calls[-1].at)


def run(fleet: Fleet, load: str, seed: int, options: argparse.Namespace) -> Run:
    calls = loads.build(load, options.traces, options.pods, options.seconds, seed)
    model.write(fleet.folder, options.speed)
    ranks = loads.LOADS[load].ranks
    if options.pods % ranks:
        raise Failure(f"the load {load} needs --pods to be a multiple of {ranks}")
    started = lanes.start(fleet, options.routers, options.pods, ranks, options.previous)
    time.sleep(SETTLE_SECONDS)
    fallbacks_before = count_fallbacks(started)
    start_replay(fleet, started, calls, seed, options)
    usage = machine.watch(fleet, sending_seconds(calls, options.seconds) / options.speed)
    requests = dict(zip(options.routers, finish_replay(fleet), strict=True))
    return Run(
        load=load,
        seed=seed,
        pods=options.pods,
        seconds=options.seconds,
        speed=options.speed,
        routers={name: summarize(name, own, options.seconds, options.speed) for name, own in requests.items()},
        load_average=usage.load_average,
        cpu_busy=usage.cpu_busy,
        cores=usage.cores,
        late_p99=options.speed * percentile([request["late"] for own in requests.values() for request in own], 99),
        missing_tokens=count_fallbacks(started) - fallbacks_before,
    )
