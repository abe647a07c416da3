"""Three untuned regions whose clients hold conversations in the background."""

import asyncio
import contextlib
import json
import os
import re
import signal
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from threading import Event
from typing import Self

from harness.fleet import ADMIN_PORT, Failure, Fleet, http_url
from suites.caches import sites
from suites.caches.clients import WATCH_SECONDS, Clients, Crowd, Load
from suites.caches.engine import PODS, REGION_TOKENS
from suites.caches.results import percentile

LONGEST_RUN_SECONDS = 3600
UNIT_SECONDS = {"ms": 0.001, "s": 1, "m": 60, "h": 3600}


def parse_duration(text: str) -> float:
    return sum(float(number) * UNIT_SECONDS[unit] for number, unit in re.findall(r"([\d.]+)(ms|s|m|h)", text))


@dataclass(frozen=True)
class Objective:
    """What an exported drill expects of the requests that arrive from start to end, in seconds after the loss."""

    start: float
    end: float
    ttft_p99: float
    error_share: float

    @classmethod
    def from_drill(cls, drill: str) -> Self:
        def find(pattern: str) -> str:
            if not (found := re.search(pattern, drill, re.MULTILINE)):
                raise Failure(f"the exported drill has nothing like {pattern}")
            return found[1]

        loss = parse_duration(find(r"at: (\S+), do: lose-region"))
        return cls(
            start=parse_duration(find(r"\{from: (\S+),")) - loss,
            end=parse_duration(find(r"^for: (\S+)")) - loss,
            ttft_p99=parse_duration(find(r"ttft_p99: <(\S+),")),
            error_share=float(find(r"error_share: <=(\S+)%")) / 100,
        )


class Site:
    def __init__(self, fleet: Fleet, pods: dict[str, int], pod_speed: float, load: Load, fill: float) -> None:
        """fill is a share of the caches of sites.POD_COUNTS, so the load does not depend on pods."""
        self.fleet = fleet
        self.pods = pods
        self.victim = max(pods, key=pods.__getitem__)
        for region, count in pods.items():
            sites.start_modelled_pods(fleet, region, pod_speed, count)
        urls = sites.start_rhumb(fleet, sites.DEFAULT, dict.fromkeys(pods, 1), pods)
        fallbacks = [own[0] for region, own in urls.items() if region != self.victim]
        self.crowds = {region: Crowd(region, fill, own, fallbacks) for region, own in urls.items()}
        self.clients = Clients(fleet, load, list(self.crowds.values()))
        self.delays: list[tuple[float, float]] = []  # when a timer beside the clients was due, and how late it was

    @contextlib.contextmanager
    def conversing(self) -> Iterator[Self]:
        started = Event()
        stopped = Event()

        async def run() -> None:
            async with asyncio.TaskGroup() as tasks:
                clients = tasks.create_task(self.clients.run(LONGEST_RUN_SECONDS))
                asyncio.get_running_loop().call_soon(started.set)
                while not stopped.is_set():
                    due = time.monotonic() + WATCH_SECONDS
                    await asyncio.sleep(WATCH_SECONDS)
                    self.delays.append((due - self.clients.began, time.monotonic() - due))
                clients.cancel()

        with ThreadPoolExecutor() as pool:
            running = pool.submit(asyncio.run, run())
            try:
                started.wait()
                yield self
            finally:
                stopped.set()
                running.result()

    def sleep_until(self, second: float) -> None:
        time.sleep(max(0, second - self.clients.now()))
        self.fleet.check_running()

    def state_cache_size(self) -> None:
        """Sets cache_tokens in each agent's file, and waits until the director has heard of it."""
        for name, process in self.fleet.processes.items():
            if "-agent-" in name:
                file = self.fleet.folder / f"{name}.yaml"
                config = json.loads(file.read_text())
                config["agent"]["models"][0]["cache_tokens"] = REGION_TOKENS // PODS
                file.write_text(json.dumps(config))
                os.kill(process.pid, signal.SIGHUP)
        self.fleet.wait_for(
            http_url(self.fleet.directors[0], ADMIN_PORT) + "/api/v1/overview",
            lambda page: not any(region["models"][0]["caches"].get("unproven") for region in page["regions"]),
        )

    def kill_largest_region(self) -> float:
        """Returns the time of the loss."""
        self.fleet.kill(*(name for name in self.fleet.processes if name.startswith(self.victim)))
        crowd = self.crowds[self.victim]
        crowd.urls[:] = crowd.fallbacks  # for new clients, as DNS would answer
        return self.clients.now()

    def judge(self, objective: Objective, start: float, end: float) -> tuple[bool, str]:
        """Waits for the requests that arrive in a period, and reports whether they met the objective."""
        self.sleep_until(end + objective.ttft_p99)
        now = self.clients.now()
        records = [record for record in self.clients.records if start <= record.sent < end]
        if not records:
            raise Failure(f"no request was sent between {start:.0f} and {end:.0f} s")
        p99 = percentile([min(now, record.first_token) - record.sent for record in records], 0.99)
        errors = sum(bool(record.errors) for record in records)
        held = p99 < objective.ttft_p99 and errors <= objective.error_share * len(records)
        late = max(delay for due, delay in self.delays if start <= due < end)
        detail = f"p99 {p99:.1f} s, bound {objective.ttft_p99:.1f} s, {errors} errors in {len(records)} requests"
        return held, f"{detail}; the machine delayed the clients by up to {late:.1f} s"
