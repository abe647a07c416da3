"""Faults of an SGLang pod. In each, every request must get the answer that it gets directly without the fault."""

import contextlib
import os
import signal
import time
from collections.abc import Callable, Container, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import replace

from harness.fleet import Failure
from harness.observe import wait_until
from suites.backends import prompts
from suites.backends.client import WITH_USAGE, Exchange, Request
from suites.backends.comparison import Backends, Side, check_equal, concurrently
from suites.backends.gateway import Gateway
from suites.backends.sglang_pod import SLOTS, SGLang

Fault = Callable[[SGLang], None]

PAUSE_SECONDS = 4
FULL_SECONDS = 30
HOLD_SECONDS = 600  # for throttles that a step ends itself
TOKENS = 24
# On a busy machine, a request can wait for a slot longer than the default allows.
PATIENT = {"Rhumb-Max-Wait": "300s"}

CHAT = Request("chat", max_tokens=TOKENS, options=WITH_USAGE, headers=PATIENT)
UNSTREAMED_CHAT = replace(CHAT, stream=False, options={})
RESPONSE = replace(CHAT, api="responses", options={})
MESSAGE = replace(CHAT, api="messages", options={})
EVERY_API = (CHAT, UNSTREAMED_CHAT, RESPONSE, MESSAGE)


def restart(pods: Sequence[SGLang], *flags: str) -> None:
    for pod in pods:
        pod.stop()
    for pod in pods:
        pod.start(*flags)
    for pod in pods:
        pod.wait_until_ready()
    concurrently(lambda pod: Exchange(pod.url, Request()).run(), pods)


def fill_cache(pod: SGLang) -> None:
    for messages in prompts.TWO_RECITATIONS:
        Exchange(pod.url, Request(messages=messages)).run()


@contextlib.contextmanager
def running_pods(backends: Backends[SGLang]) -> Iterator[Gateway]:
    """Yields a gateway, after starting the pods that an earlier step has stopped."""
    restart([pod for pod in backends.pods if pod.name not in backends.fleet.processes])
    concurrently(fill_cache, backends.pods)
    with backends.gateway() as gateway:
        yield gateway


def check_answers(backends: Backends[SGLang], gateway: Gateway, exchanges: Sequence[Exchange]) -> None:
    for exchange in exchanges:
        check_equal(backends.undisturbed(exchange.request), exchange)
        gateway.check_served(exchange)
    gateway.check_never_failing()


def begin_on_both_pods(threads: ThreadPoolExecutor, side: Side, request: Request) -> list[Future[Exchange]]:
    """Sends a request in two conversations, and waits until each pod has it and each stream has text."""
    goals = [pod.generations().requests + 1 for pod in side.pods]
    exchanges = [Exchange(side.url, replace(request, messages=messages)) for messages in prompts.TWO_RECITATIONS]
    futures = [threads.submit(exchange.run) for exchange in exchanges]

    def begun() -> bool:
        arrived = [pod.generations().requests for pod in side.pods] == goals
        return arrived and all(exchange.answer.text or not request.stream for exchange in exchanges)

    wait_until(begun, f"each pod had begun one {request}")
    return futures


def strike(backends: Backends[SGLang], requests: Sequence[Request], fault: Fault, repeats: Container[int]) -> str:
    """Applies a fault to a pod in the middle of the requests. The number of second starts must be in repeats."""
    with running_pods(backends) as gateway, ThreadPoolExecutor(2 * len(requests)) as threads:
        side = Side(gateway.url, backends.pods)
        before = side.starts()
        with side.throttle(backends.pace(HOLD_SECONDS, seconds_per_token=0.5)) as throttle:
            throttle.start()
            futures = [future for request in requests for future in begin_on_both_pods(threads, side, request)]
        if any(future.done() for future in futures):
            raise Failure("a request ended before the fault")
        fault(backends.pods[0])
        exchanges = [future.result() for future in futures]
        check_answers(backends, gateway, exchanges)
        if (starts := side.starts() - before) - len(exchanges) not in repeats:
            raise Failure(f"the pods logged {starts} starts for {len(exchanges)} requests")
    return f"requests: {len(exchanges)}, starts: {starts}"


def full_pods(backends: Backends[SGLang]) -> str:
    """Unstreamed requests hold every slot. SGLang counts their tokens as generated only when they end."""
    request = replace(UNSTREAMED_CHAT, max_tokens=prompts.SENTENCE_TOKENS)
    verdicts: set[str] = set()
    with running_pods(backends) as gateway, ThreadPoolExecutor(2 * SLOTS) as threads:
        side = Side(gateway.url, backends.pods)
        before = side.starts()
        with side.throttle(backends.pace(HOLD_SECONDS, seconds_per_token=0.75)) as throttle:
            throttle.start()
            futures = [future for _ in range(SLOTS) for future in begin_on_both_pods(threads, side, request)]
            for _ in range(FULL_SECONDS * 4):
                verdicts |= gateway.verdicts()
                time.sleep(0.25)
            if any(future.done() for future in futures):
                raise Failure(f"a request ended within {FULL_SECONDS} s")
        check_answers(backends, gateway, [future.result() for future in futures])
        starts = side.starts() - before
    summary = f"requests: {len(futures)}, starts: {starts}, verdicts: {', '.join(sorted(verdicts))}"
    if starts != len(futures) or verdicts - {"serving", "full"}:
        raise Failure(summary)
    return summary


def pause(backends: Backends[SGLang]) -> str:
    """A pod pauses for a moment and keeps its requests, as for an update of its weights."""

    def fault(pod: SGLang) -> None:
        pod.post("/pause_generation", {"mode": "in_place"})
        time.sleep(PAUSE_SECONDS)
        pod.post("/continue_generation", {})

    # Its streams stop and it fails its probes, so each of its requests may get a copy.
    return strike(backends, EVERY_API, fault, repeats=range(len(EVERY_API) + 1))


def abort(backends: Backends[SGLang]) -> str:
    """A pod aborts its requests. Messages are left out, because SGLang ends an aborted one like a complete one."""
    requests = (CHAT, UNSTREAMED_CHAT, RESPONSE, replace(RESPONSE, stream=False))
    return strike(backends, requests, lambda pod: pod.post("/abort_request", {"abort_all": True}), [len(requests)])


def loss(backends: Backends[SGLang], fault: Fault, repeats: Container[int]) -> str:
    try:
        return strike(backends, EVERY_API, fault, repeats)
    finally:
        backends.pods[0].stop()


def drain(backends: Backends[SGLang]) -> str:
    """A pod gets SIGTERM, finishes its requests and exits."""

    def fault(pod: SGLang) -> None:
        os.kill(pod.process.pid, signal.SIGTERM)
        wait_until(lambda: pod.process.poll() is not None, "the pod exited", seconds=300)

    return loss(backends, fault, repeats=[0])


def engine_death(backends: Backends[SGLang]) -> str:
    """A pod's scheduler is killed. Its HTTP server stops responding, and exits later."""
    return loss(backends, lambda pod: os.kill(pod.worker(), signal.SIGKILL), repeats=[len(EVERY_API)])


def pod_death(backends: Backends[SGLang]) -> str:
    """All of a pod's processes are killed."""
    return loss(backends, SGLang.stop, repeats=[len(EVERY_API)])


def queue_limit(backends: Backends[SGLang]) -> str:
    """Bursts in each API exceed the pods' queues, and SGLang refuses them in that API's way."""
    kinds = [
        replace(request, stream=stream, options={}) for request in (CHAT, RESPONSE, MESSAGE) for stream in (True, False)
    ]
    refusals = []
    try:
        restart(backends.pods, "--max-queued-requests", "1")
        for kind in kinds:
            # A gateway that has been refused sends less, so each burst gets a new one.
            with backends.gateway() as gateway:
                side = Side(gateway.url, backends.pods)
                before = side.starts()
                exchanges = concurrently(side.send, [replace(kind, max_tokens=4)] * (3 * SLOTS))
                check_answers(backends, gateway, exchanges)
                refusals.append(side.starts() - before - len(exchanges))
            if not refusals[-1]:
                raise Failure(f"no {kind} was refused")
    finally:
        for pod in backends.pods:
            pod.stop()
    return f"requests: {3 * SLOTS * len(kinds)}, refusals by kind: {refusals}"


# Those that end a pod come last, because it must then be started again.
FAULTS = (full_pods, pause, abort, drain, engine_death, pod_death, queue_limit)
