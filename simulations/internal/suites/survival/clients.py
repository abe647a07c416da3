"""Clients in many networks, which ask the director for their region and time their own requests."""

import collections
import contextlib
import http.client
import itertools
import json
import math
import random
import statistics
import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from harness.fleet import HTTP_PORT, TTL, Failure
from suites.survival.site import Site

NETWORKS = 60
TIMEOUT_SECONDS = 30
PERIOD_SECONDS = 10
START_LAGS = [n / 20 for n in range(60)]  # seconds from the start of a command to that of its clock


def percentile(values: Sequence[float], percent: int) -> float:
    if not values:
        raise Failure("no request was measured")
    return sorted(values)[(len(values) * percent - 1) // 100]


def typical_wait(medians: Sequence[float]) -> float:
    """Returns the mean of the middle half of each second's median wait.

    A drill records no single waits. If only one region has a backlog, a plain median also jumps between two far values.
    """
    if not medians:
        raise Failure("no request was measured")
    quarter = len(medians) // 4
    return statistics.mean(sorted(medians)[quarter : len(medians) - quarter])


def connect(address: str, source: str) -> contextlib.closing[http.client.HTTPConnection]:
    return contextlib.closing(http.client.HTTPConnection(address, timeout=TIMEOUT_SECONDS, source_address=(source, 0)))


class Clients:
    def __init__(self, site: Site) -> None:
        self.site = site
        self.fleet = site.fleet
        self.engine = site.engine
        self.rng = random.Random(1)
        self.routes: dict[tuple[str, str], tuple[float, str]] = {}  # expiry and gateway, by source address and model
        self.waits: dict[float, float] = {}  # by arrival; infinite if the request failed
        self.unanswered: list[float] = []  # arrivals

    def send(self, address: str, body: dict[str, Any], source: str = "") -> float:
        """Returns when the first output arrived, or infinity."""
        headers = {"Content-Type": "application/json", "Authorization": f"Bearer {self.fleet.key}"}
        with contextlib.suppress(OSError, http.client.HTTPException), connect(address, source) as connection:
            connection.request("POST", self.engine.path, json.dumps(body), headers)
            response = connection.getresponse()
            while (line := response.readline()) and b"{" not in line:  # a keep-alive is no output
                pass
            first = time.time()
            if response.status == http.client.OK and b'"error"' not in line + response.read():
                return first
        return math.inf

    def gateway(self, source: str, model: str) -> str:
        expiry, address = self.routes.get((source, model), (0, ""))
        if time.time() > expiry:
            with connect(f"{self.fleet.directors[0]}:{HTTP_PORT}", source) as connection:
                connection.request("GET", f"/v1/route?model={model}")
                address = self.site.gateway(json.load(connection.getresponse())["endpoints"][0]["region"])
            self.routes[source, model] = (time.time() + TTL, address)
        return address

    def request(self, source: str, body: dict[str, Any]) -> None:
        arrived = time.time()
        self.waits[arrived] = math.inf
        self.unanswered.append(arrived)
        try:
            gateway = self.gateway(source, body.get("model", self.engine.model))
            self.waits[arrived] = self.send(gateway, body, source) - arrived
        finally:
            self.unanswered.remove(arrived)

    def wait_for_earlier_requests(self) -> None:
        now = time.time()
        while min(self.unanswered, default=now) < now:
            time.sleep(0.1)

    def between(self, start: float, end: float) -> list[float]:
        return [wait for arrived, wait in self.waits.items() if start <= arrived < end]

    def medians(self, start: float, seconds: int) -> list[float]:
        """Returns the median wait of each second in which a request arrived."""
        by_second = (self.between(start + second, start + second + 1) for second in range(seconds))
        return [percentile(waits, 50) for waits in by_second if waits]

    def find_start(self, earliest: float, counts: Sequence[int]) -> float:
        """Returns when another observer began to count the requests of each second."""

        def mismatch(start: float) -> int:
            own = collections.Counter(math.floor(arrived - start) for arrived in self.waits)
            return sum(abs(own[second] - count) for second, count in enumerate(counts) if count)

        return min((earliest + lag for lag in START_LAGS), key=mismatch)

    def arrival_times(self, rate: float) -> Iterator[float]:
        """Yields random times with an exact count per period, so that an overload's backlog is not left to chance."""
        count = math.ceil(rate * PERIOD_SECONDS)
        period = count / rate
        for start in itertools.count(time.time(), period):
            yield from sorted(self.rng.uniform(start, start + period) for _ in range(count))

    @contextlib.contextmanager
    def sending(self, rate: float) -> Iterator[None]:
        """Sends requests at random times, and waits for them at the end."""
        stop = threading.Event()

        def arrive() -> None:
            for due in self.arrival_times(rate):
                if stop.wait(due - time.time()):
                    return
                source = self.fleet.host(100 + self.rng.randrange(NETWORKS), 1)
                pool.submit(self.request, source, self.engine.body(self.rng))

        with ThreadPoolExecutor(max_workers=2000) as pool:
            arrivals = pool.submit(arrive)
            try:
                yield
            finally:
                stop.set()
                arrivals.result()

    def saturate(self, addresses: Sequence[str], seconds: float) -> float:
        """Keeps one request open at each address, and returns how many end in a second."""
        began = time.time()

        def repeat(address: str) -> float:
            served = 0
            while time.time() < began + seconds:
                body = self.engine.body(self.rng)
                if "model" in body:  # not every pod has an adapter
                    body["model"] = self.engine.model
                served += self.send(address, body) < math.inf
            return served / (time.time() - began)

        with ThreadPoolExecutor(max_workers=len(addresses)) as pool:
            return sum(pool.map(repeat, addresses))
