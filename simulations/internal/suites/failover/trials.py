"""The trials. Each builds its own site, and so needs a process of its own."""

import contextlib
import copy
import fcntl
import itertools
import os
import statistics
import time
from collections.abc import Iterator
from pathlib import Path

from harness.fleet import TTL, Failure
from harness.observe import wait_until
from suites.failover.clients import SDK, Client, Request, serve_all, wait
from suites.failover.site import HOME, RESOLVERS, Site, open_site
from suites.failover.verdict import Outcome

FAULTS = {"restart": Site.crash, "crash": Site.crash_for_good, "freeze": Site.freeze, "drop": Site.drop_packets}
TOKEN_SECONDS = 0.2
FAST_TOKEN_SECONDS = 0.02  # the default of rhumb pod
SLOW_SECONDS = 20  # a healthy response that takes this long must not be mistaken for a lost region
BURST = 3  # requests at once before the fault, which leave idle connections
MAX_LATE_SECONDS = 2
INTERVAL_SECONDS = 0.75
SEND_SECONDS = 15  # longer than CoreDNS names a lost region
WATCH_SECONDS = 45
TIMING_SECONDS = 60


def start_clients(site: Site, sdks: list[SDK], resolvers: list[str], tuned: bool) -> list[Client]:
    """Starts each SDK with its defaults, and optionally with its settings behind CoreDNS, whose answers are older."""
    clients = [Client(site, sdk, resolver) for sdk in sdks for resolver in resolvers]
    clients += [Client(site, sdk, "CoreDNS", tuned=True) for sdk in sdks if tuned and sdk.tuned_seconds]
    # Loading the SDKs takes more CPU time than the whole trial, and must not delay the fleet or another trial.
    set_niceness(clients, 19)
    serve_all(clients)
    set_niceness(clients, os.nice(0))
    return clients


def set_niceness(clients: list[Client], niceness: int) -> None:
    for client in clients:
        os.setpriority(os.PRIO_PGRP, client.process.pid, niceness)


def sleep_until(moment: float) -> None:
    time.sleep(max(0, moment - time.monotonic()))


def check_healthy(rhumb: Path, unit: Path, sdks: list[SDK]) -> None:
    """Fails if a slow response fails, or if an SDK treats redirects otherwise than documented."""
    with open_site(rhumb, unit, "healthy", TOKEN_SECONDS) as site:
        clients = start_clients(site, sdks, ["Unbound"], tuned=True)
        serve_all(clients, int(SLOW_SECONDS / TOKEN_SECONDS))
        sent = {client: client.send(host="route") for client in clients}
        wait(sent.values())
        for client, request in sent.items():
            if request.served != client.sdk.follows_redirects:
                raise Failure(f"{client.name}: docs/clients.md is wrong about redirects: {request.problem or 'served'}")


@contextlib.contextmanager
def sole_sender() -> Iterator[None]:
    """Makes trials take turns at sending requests, because the retries of two would saturate two cores."""
    with open(__file__) as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def age_answers(site: Site, clients: list[Client], age: int) -> str:
    """Returns when the cached answers have the given age, with the connections that a recent burst has left open."""
    time.sleep(TTL + 1.5)  # both caches expire
    if not site.resolves_home():
        raise Failure(f"the clients are not sent to {HOME} before the fault")
    due = time.monotonic() + age
    sleep_until(due - 1)
    serve_all(client for client in clients for _ in range(BURST if client.sdk.concurrent else 1))
    connections = site.connections_home()
    if (late := time.monotonic() - due) > MAX_LATE_SECONDS:
        raise Failure(f"this machine is too busy: the fault would come {late:.1f} s late")
    sleep_until(due)
    return connections


def run_fault(rhumb: Path, unit: Path, sdks: list[SDK], fault: str, age: int) -> list[Outcome]:
    """Injects a fault when the cached answers have the given age, and sends new requests from that moment on.

    Only one long stream of each client runs at the fault. All later requests are new, on whichever connection they go.
    """
    with open_site(rhumb, unit, f"{fault}-{age}", TOKEN_SECONDS) as site:
        clients = start_clients(site, sdks, list(RESOLVERS), tuned=age == 1)
        with sole_sender():
            tokens = int(2 * WATCH_SECONDS / TOKEN_SECONDS)
            streams = {client: client.send(tokens, stream=True) for client in clients if client.sdk.concurrent}
            wait_until(lambda: all(stream.began for stream in streams.values()), "the streams began")
            connections = age_answers(site, clients, age)
            if broken := [f"{client.name}: {stream.error}" for client, stream in streams.items() if stream.ended]:
                raise Failure(f"streams ended before the fault: {broken}")
            FAULTS[fault](site)
            began = time.monotonic()
            sent = send_steadily(clients)
        wait(itertools.chain(streams.values(), *sent.values()), began + WATCH_SECONDS - time.monotonic())

        outcomes = []
        for client, requests in sent.items():
            idle = connections.count(f"pid={client.process.pid},") - (client in streams)
            print(client.name, *(describe(request, began) for request in requests), sep="\n  ")
            outcomes.append(Outcome(client.name, client.sdk, client.tuned, began, idle, streams.get(client), requests))
        return copy.deepcopy(outcomes)  # before the end of the site ends the requests that hang


def send_steadily(clients: list[Client]) -> dict[Client, list[Request]]:
    """Sends requests from each client, streamed and whole in turn."""
    began, sent = time.monotonic(), {client: list[Request]() for client in clients}
    for step in range(int(SEND_SECONDS / INTERVAL_SECONDS)):
        sleep_until(began + step * INTERVAL_SECONDS)
        for client, requests in sent.items():
            if client.sdk.concurrent or all(request.ended for request in requests):
                requests.append(client.send(stream=step % 2 == 0))
    return sent


def describe(request: Request, fault_at: float) -> str:
    took = f"took {request.ended - request.sent:.1f} s" if request.ended else ""
    return f"sent at {request.sent - fault_at:.1f} s {took} {request.problem}"


def time_first_tokens(rhumb: Path, unit: Path | None, sdks: list[SDK], name: str) -> list[float]:
    """Returns each SDK's median time to first token. The SDKs take turns, with one request at a time."""
    with open_site(rhumb, unit, name, FAST_TOKEN_SECONDS) as site:
        times = {client: list[float]() for client in start_clients(site, sdks, ["CoreDNS"], tuned=False)}
        deadline = time.monotonic() + TIMING_SECONDS
        while time.monotonic() < deadline:
            for client, seconds in times.items():
                seconds += [request.began - request.sent for request in serve_all([client], tokens=2, stream=True)]
        return list(map(statistics.median, times.values()))
