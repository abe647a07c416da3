"""Faults of a vLLM pod under load. In each, every request must get the answer that it gets without the fault."""

import contextlib
import os
import signal
import time
import urllib.error
from collections.abc import Callable, Iterator
from dataclasses import replace

from harness.fleet import Failure
from harness.observe import wait_until
from suites.vllm.load import Load, connect
from suites.vllm.pod import WEIGHTS, Pod
from suites.vllm.region import CLIENTS, MODEL, QUEUE_LIMIT, SLOTS, Region

PAUSE_SECONDS = 12


def wait_for_streams(region: Region) -> None:
    """Waits until the victim has sent part of a stream that is far from its end."""
    unstreamed = CLIENTS // 3
    wait_until(lambda: region.victim.running() > unstreamed, "the victim had a stream")
    tokens = region.victim.metric("generation_tokens_total")
    wait_until(lambda: region.victim.metric("generation_tokens_total") > tokens + 10 * CLIENTS // 2, "it sent tokens")


def want_resumed(region: Region) -> None:
    if not region.resumed():
        raise Failure("no stream was resumed")


@contextlib.contextmanager
def stopped(*processes: int) -> Iterator[None]:
    for process in processes:
        os.kill(process, signal.SIGSTOP)
    try:
        yield
    finally:
        for process in processes:
            os.kill(process, signal.SIGCONT)


@contextlib.contextmanager
def asleep(pod: Pod) -> Iterator[None]:
    pod.post("/sleep?level=1")
    try:
        yield
    finally:
        pod.post("/wake_up")


def outage(region: Region, fault: contextlib.AbstractContextManager[None]) -> None:
    """Checks that the other pod serves everything during a fault, and that the victim returns after it."""
    with region.load() as load:
        wait_for_streams(region)
        with fault:
            load.wait_for_round("during the fault")
        # The requests that it had before the fault cannot account for so many tokens.
        goal = region.victim.metric("generation_tokens_total") + CLIENTS * region.request.max_tokens
        try:
            wait_until(lambda: region.victim.metric("generation_tokens_total") > goal, "the victim served again")
        except Failure as failure:
            raise Failure(f"{failure}; the pods are {region.pods()}") from None
    want_resumed(region)


def loss(region: Region, strike: Callable[[], None]) -> None:
    """Checks that the other pod serves everything after strike has ended the victim."""
    try:
        with region.load() as load:
            wait_for_streams(region)
            strike()
            load.wait_for_round("after the loss")
    finally:
        region.victim.stop()


def kill_engine(region: Region) -> None:
    engine = region.victim.engine_core()
    loss(region, lambda: os.kill(engine, signal.SIGKILL))
    want_resumed(region)


@contextlib.contextmanager
def busy_not_ejected(region: Region, load: Load) -> Iterator[None]:
    """Runs a load until every client is served, and checks that no pod leaves the rotation meanwhile."""
    states: set[str] = set()

    def served() -> bool:
        states.update(region.states())
        return min(load.finished) >= 2

    with load:
        wait_until(served, "every client was served", seconds=120)
        yield
    if states != {"ready"}:
        raise Failure(f"busy pods had the states {sorted(states)}")


def few_slots(region: Region) -> None:
    """There are more clients than slots."""
    region.start()
    with busy_not_ejected(region, region.load(clients=2 * SLOTS + 4)):
        pass


def small_cache(region: Region) -> None:
    """Long requests overflow the KV cache, so that vLLM preempts some."""
    region.start()

    def preemptions() -> float:
        return region.victim.metric("num_preemptions_total") + region.other.metric("num_preemptions_total")

    before = preemptions()
    long = replace(region.request, prompt_words=320, max_tokens=120)
    with busy_not_ejected(region, region.load(clients=2 * SLOTS, request=long)):
        wait_until(lambda: preemptions() > before, "vLLM preempted a request")


def queue_limit(region: Region) -> None:
    """Clients that bypass the gateway fill the victim's queue. Then a burst exceeds the queues of both pods."""
    region.start()
    endless = {"model": MODEL, "prompt": "word", "max_tokens": 1000}
    with connect(region.victim.url, "none") as direct, contextlib.ExitStack() as streams:
        for _ in range(QUEUE_LIMIT):
            streams.enter_context(direct.completions.create(stream=True, **endless))
        wait_until(lambda: refuses(region.victim), "the victim refused a request")
        with busy_not_ejected(region, region.load()):
            pass
    region.start()
    with busy_not_ejected(region, region.load(clients=3 * QUEUE_LIMIT)):
        pass


def refuses(pod: Pod) -> bool:
    try:
        pod.post("/v1/completions", {"model": MODEL, "prompt": "word", "max_tokens": 1, "stream": True})
    except urllib.error.HTTPError as error:
        return error.code == 503
    return False


def lora(region: Region) -> None:
    """An adapter is loaded on one pod, used and unloaded."""
    region.start()
    adapter = {"lora_name": "adapter", "lora_path": str(WEIGHTS)}
    with region.load(clients=3):
        region.victim.post("/v1/load_lora_adapter", adapter)
        try:
            wait_until(lambda: "adapter" in region.models(), "the gateway listed the adapter")
            with region.load(clients=3, request=replace(region.request, model="adapter")) as load:
                load.wait_for_round("by the adapter")
        finally:
            region.victim.post("/v1/unload_lora_adapter", adapter)
        wait_until(lambda: "adapter" not in region.models(), "the gateway dropped the adapter")


def sleep(region: Region) -> None:
    """The victim aborts its requests and sleeps. Its health check passes, but new requests hang."""
    region.start()
    outage(region, asleep(region.victim))


def hung_engine(region: Region) -> None:
    """The victim's engine process stops. Its API server keeps responding."""
    region.start()
    outage(region, stopped(region.victim.engine_core()))


def stalled_server(region: Region) -> None:
    """The victim's API server stops. The kernel keeps accepting connections."""
    region.start()
    outage(region, stopped(region.victim.process.pid))


def both_paused(region: Region) -> None:
    """Both API servers stop for a while, so that no request has anywhere else to go."""
    region.start()
    with region.load() as load:
        wait_for_streams(region)
        with stopped(region.victim.process.pid, region.other.process.pid):
            time.sleep(PAUSE_SECONDS)
        load.wait_for_round("after the pause")


def engine_death(region: Region) -> None:
    """The victim's engine process is killed. Its API server ends every request with an error."""
    region.start()
    kill_engine(region)


def drain(region: Region) -> None:
    """The victim gets SIGTERM, finishes its requests and exits."""
    region.start()

    def terminate() -> None:
        os.kill(region.victim.process.pid, signal.SIGTERM)
        wait_until(lambda: region.victim.process.poll() is not None, "the victim exited", seconds=90)

    loss(region, terminate)


def pod_death(region: Region) -> None:
    """All of the victim's processes are killed."""
    region.start()
    loss(region, region.victim.stop)
    want_resumed(region)


def stream_interval(region: Region) -> None:
    """The engine of a victim that sends eight tokens in each event is killed."""
    region.start(flags=("--stream-interval", "8"))
    kill_engine(region)


def rust_frontend(region: Region) -> None:
    """A victim with vLLM's Rust API server sleeps, and then its engine is killed."""
    region.start(environment={"VLLM_USE_RUST_FRONTEND": "1"})
    outage(region, asleep(region.victim))
    kill_engine(region)


# Those that end the victim come last, because it must then be started again.
FAULTS = (
    *(few_slots, small_cache, queue_limit, lora, sleep, hung_engine, stalled_server, both_paused),
    *(engine_death, drain, pod_death, stream_interval, rust_frontend),
)
