"""Runs some loads of one situation through all routers at once."""

import argparse
import itertools
import time
from collections.abc import Callable, Iterator, Sequence
from random import Random

from benchmarks.regions.conditions import Conditions, Link
from benchmarks.regions.fleet_lane import FleetLane, FullLane
from benchmarks.regions.lane import Lane
from benchmarks.regions.loads import LOADS, Demand, fit_context, unstream
from benchmarks.regions.network import Network
from benchmarks.regions.replay import Replay
from benchmarks.regions.results import FLEET, FULL, GEO, PREVIOUS, SERVE, SMG, Run, summarize
from benchmarks.regions.rivals import GeoLane, ServeLane, SMGLane
from benchmarks.regions.situations import DRAIN, FAULT_END, LOSS, REGIONS, SITUATIONS, TROUBLED_REGION, WARM_UP_END
from benchmarks.routing.machine import idle_seconds
from benchmarks.routing.race import SETTLE_SECONDS
from benchmarks.routing.results import Request, percentile
from harness.fleet import Fleet
from suites.caches import conversations

# The fleets come first, so that they restart together after a loss.
LANES: dict[str, Callable[..., Lane]] = {
    FLEET: FleetLane,
    PREVIOUS: FleetLane,
    FULL: FullLane,
    GEO: GeoLane,
    SMG: SMGLane,
    SERVE: ServeLane,
}


def sleep_until(moment: float) -> None:
    time.sleep(max(0, moment - time.monotonic()))


class Race:
    def __init__(self, fleet: Fleet, situation: str, loads: list[str], seed: int, options: argparse.Namespace) -> None:
        self.fleet = fleet
        self.name = situation
        self.situation = SITUATIONS[situation]
        self.seed = seed
        self.options = options
        self.conditions = Conditions.from_options(options)
        self.network = Network()
        routers = [router for router in LANES if router in options.routers]
        self.lanes_by_load = {load: [self.new_lane(router, load) for router in routers] for load in loads}
        self.lanes = list(itertools.chain.from_iterable(self.lanes_by_load.values()))

    def new_lane(self, router: str, load: str) -> Lane:
        lane = LANES[router](self.fleet, self.network, self.situation, router, load)
        if isinstance(lane, FleetLane):
            lane.binary = self.options.previous.resolve() if router == PREVIOUS else self.fleet.rhumb
        return lane

    def start_pods(self, regions: Sequence[str]) -> None:
        for lane, region in itertools.product(self.lanes, regions):
            lane.start_pods(region)
        for lane, region in itertools.product(self.lanes, regions):
            lane.wait_for_pods(region)

    def prepare_replays(self) -> Iterator[Replay]:
        shapes = fit_context(conversations.sample(self.options.traces, self.seed))
        for load, lanes in self.lanes_by_load.items():
            for home, pods in zip(REGIONS, self.situation.demand, strict=True):
                demand = Demand(pods, self.options.seconds, shapes)
                replay = Replay(self.network.clients[home], lanes)
                sessions = LOADS[load](Random(f"{self.seed} {home}"), demand)
                replay.prepare(unstream(Random(self.seed), sessions, self.conditions.unstreamed), demand.seconds)
                yield replay

    def limit_links(self, link: Link | None) -> None:
        if link:
            for lane in self.lanes:
                self.network.limit(self.fleet, itertools.chain.from_iterable(lane.machines.values()), link)

    def change_speeds(self) -> None:
        self.limit_links(self.conditions.later_link)
        if self.conditions.slowdown:
            for lane in self.lanes:
                lane.slow_pods(*self.conditions.slowdown)

    def begin_fault(self) -> None:
        for lane in self.lanes:
            if self.situation.fault == LOSS:
                lane.kill(TROUBLED_REGION)
            elif self.situation.fault == DRAIN:
                lane.set_drained(TROUBLED_REGION, drained=True)

    def end_fault(self) -> None:
        if self.situation.fault == LOSS:
            self.start_pods([TROUBLED_REGION])
            for lane in self.lanes:
                lane.start_routers(TROUBLED_REGION)
        elif self.situation.fault == DRAIN:
            for lane in self.lanes:
                lane.set_drained(TROUBLED_REGION, drained=False)

    def follow_timeline(self) -> float:
        """Waits until the last request is due, and returns the share of the time that the CPUs were busy."""
        began = time.monotonic()
        idle_before = idle_seconds()
        sleep_until(began + WARM_UP_END * self.options.seconds)
        self.change_speeds()
        self.begin_fault()
        sleep_until(began + FAULT_END * self.options.seconds)
        self.end_fault()
        sleep_until(began + self.options.seconds)
        return 1 - (idle_seconds() - idle_before) / (time.monotonic() - began)

    def run(self) -> list[Run]:
        self.network.start(self.fleet, limited=bool(self.conditions.link or self.conditions.later_link))
        self.limit_links(self.conditions.link)
        self.start_pods(REGIONS)
        for lane in self.lanes:
            lane.start()
        replays = list(self.prepare_replays())
        time.sleep(SETTLE_SECONDS)
        for replay in replays:
            replay.start()
        cpu_busy = self.follow_timeline()
        requests: dict[Lane, list[Request]] = {lane: [] for lane in self.lanes}
        for replay in replays:
            for lane, own in replay.finish().items():
                requests[lane] += own
        return [self.summarize(load, requests, cpu_busy) for load in self.lanes_by_load]

    def summarize(self, load: str, requests: dict[Lane, list[Request]], cpu_busy: float) -> Run:
        lanes = self.lanes_by_load[load]
        warm_up = WARM_UP_END * self.options.seconds
        return Run(
            situation=self.name,
            load=load,
            seed=self.seed,
            routers={lane.router: summarize(lane.name, requests[lane], warm_up) for lane in lanes},
            conditions=str(self.conditions),
            cpu_busy=cpu_busy,
            late_p99=percentile([request["late"] for lane in lanes for request in requests[lane]], 99),
            missing_tokens=sum(lane.count_missing_tokens() for lane in lanes if isinstance(lane, GeoLane)),
        )
