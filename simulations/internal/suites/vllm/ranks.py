"""Compares the cache hits on one server of two data-parallel ranks with those on two separate servers."""

from harness.fleet import Failure, Fleet
from harness.launch import Serve, launch, running
from suites.vllm.documents import ENVIRONMENT, FLAGS, measure
from suites.vllm.pod import Pod
from suites.vllm.region import MODEL

RANKS = 2
MIN_SHARE = 0.9


def start_pods(fleet: Fleet, count: int, *flags: str) -> list[Pod]:
    pods = [Pod(fleet, f"pod-{count}-{n}", fleet.host(1 + count, n), MODEL) for n in range(1, count + 1)]
    for pod in pods:
        pod.start((*FLAGS, *flags), ENVIRONMENT)
    for pod in pods:
        pod.wait_until_ready()
    return pods


def ranks(fleet: Fleet) -> str:
    separate = start_pods(fleet, RANKS)
    gateway = Serve("separate", fleet.host(1, 1), [pod.url for pod in separate])
    with running(fleet, gateway):
        separate_rate = measure(gateway.url, separate)
    for pod in separate:
        pod.stop()

    (server,) = start_pods(fleet, 1, "--data-parallel-size", str(RANKS))
    direct_rate = measure(server.url, [server])
    gateway = Serve("ranks", fleet.host(1, 1), [server.url])
    launch(fleet, gateway)
    ranks_rate = measure(gateway.url, [server])
    summary = f"{ranks_rate:.1%} hits on ranks, {separate_rate:.1%} on two servers, {direct_rate:.1%} without Rhumb"
    if ranks_rate < MIN_SHARE * separate_rate:
        raise Failure(summary)
    shown = gateway.run(fleet, "status", "pods")
    if f"{RANKS} ranks" not in shown:
        raise Failure(f"rhumb status pods does not show the ranks:\n{shown}")
    return summary
