"""Sends the same traffic to two pods through a gateway, and at the same time directly to a third."""

import contextlib
import itertools
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Generic, TypeVar

from harness.fleet import Failure, Fleet
from suites.backends.client import Exchange, Request
from suites.backends.gateway import Gateway
from suites.backends.pod import Pod
from suites.backends.throttle import Phase, Throttle, cpu_seconds

AnyPod = TypeVar("AnyPod", bound=Pod, covariant=True)
Item = TypeVar("Item")
Result = TypeVar("Result")

CALIBRATION_TOKENS = 24


def concurrently(function: Callable[[Item], Result], items: Iterable[Item]) -> list[Result]:
    with ThreadPoolExecutor(max_workers=32) as threads:
        return list(threads.map(function, items))


class Side:
    """The URL that clients use, and the pods behind it."""

    def __init__(self, url: str, pods: Sequence[Pod]) -> None:
        self.url = url
        self.pods = pods
        self.bypassed = 0  # requests that a step sent straight to these pods

    def send(self, request: Request, on_first_text: Callable[[], None] = lambda: None) -> Exchange:
        return Exchange(self.url, request, on_first_text).run()

    def throttle(self, *phases: Phase) -> Throttle:
        return Throttle([pod.worker() for pod in self.pods], *phases, stop_seconds=self.pods[0].stop_seconds)

    def starts(self) -> int:
        """Returns how often the pods have begun a request that was sent to the URL."""
        return sum(pod.generations().requests for pod in self.pods) - self.bypassed

    def probes(self) -> int:
        return sum(pod.generations().probes for pod in self.pods)


@dataclass
class Comparison:
    direct: list[Exchange]
    proxied: list[Exchange]
    starts: int
    probes: int

    def __str__(self) -> str:
        return f"requests: {len(self.proxied)}, starts: {self.starts}, generating probes: {self.probes}"


Traffic = Callable[[Side], list[Exchange]]


class Backends(Generic[AnyPod]):
    """Three running servers of one kind."""

    def __init__(self, fleet: Fleet, kind: type[AnyPod]) -> None:
        self.fleet = fleet
        self.pods = [kind(fleet, f"pod-{number}", fleet.host(2, number)) for number in (1, 2)]
        self.reference = kind(fleet, "reference", fleet.host(2, 3))
        self.gateway_numbers = itertools.count(1)
        self.references: dict[str, Exchange] = {}
        everyone = [*self.pods, self.reference]
        for pod in everyone:
            pod.start()
        for pod in everyone:
            pod.wait_until_ready()
        concurrently(lambda pod: Exchange(pod.url, Request()).run(), everyone)  # loads the model and fills the cache
        self.token_cpu_seconds = self.measure_token()

    def measure_token(self) -> float:
        before = cpu_seconds(self.reference.worker())
        Exchange(self.reference.url, Request(max_tokens=CALIBRATION_TOKENS)).run()
        return (cpu_seconds(self.reference.worker()) - before) / CALIBRATION_TOKENS

    def pace(self, seconds: float, seconds_per_token: float) -> Phase:
        """Returns a phase in which a pod writes at about the given pace."""
        return Phase(seconds, share=self.token_cpu_seconds / seconds_per_token)

    def undisturbed(self, request: Request) -> Exchange:
        """Returns the request's direct exchange with the third server, which runs each request only once."""
        if repr(request) not in self.references:
            self.references[repr(request)] = Exchange(self.reference.url, request).run()
        return self.references[repr(request)]

    @contextlib.contextmanager
    def gateway(self) -> Iterator[Gateway]:
        """Yields a gateway that has seen quick responses, and therefore has no reason to expect slow ones."""
        with Gateway(self.fleet, f"gateway-{next(self.gateway_numbers)}", self.pods) as gateway:
            for stream in (True, False):
                gateway.check_served(Exchange(gateway.url, Request(stream=stream)).run())
            yield gateway

    def compare(self, gateway: Gateway, traffic: Traffic, extra_starts: int = 0) -> Comparison:
        """Checks that traffic gets the same answers on both sides, and that the gateway sends and bills it once."""
        direct, proxied = Side(self.reference.url, [self.reference]), Side(gateway.url, self.pods)
        direct_starts, starts, probes = direct.starts(), proxied.starts(), proxied.probes()
        wanted, got = concurrently(traffic, (direct, proxied))
        direct_starts = direct.starts() - direct_starts
        comparison = Comparison(wanted, got, proxied.starts() - starts, proxied.probes() - probes)

        if direct_starts != len(wanted):
            raise Failure(f"the engine's log shows {direct_starts} starts for {len(wanted)} direct requests")
        for reference, exchange in zip(wanted, got, strict=True):
            check_equal(reference, exchange)
            gateway.check_served(exchange)
        if not len(got) <= comparison.starts <= len(got) + extra_starts:
            raise Failure(f"the pods logged {comparison.starts} starts for {len(got)} requests")
        gateway.check_never_failing()
        return comparison


def check_equal(direct: Exchange, proxied: Exchange) -> None:
    if not (direct.answer.text and direct.answer.ending):
        raise Failure(f"the direct {direct.request} is incomplete: {direct.answer}")
    if proxied.answer != direct.answer:
        raise Failure(f"the {proxied.request} got {proxied.answer}, but directly {direct.answer}")
