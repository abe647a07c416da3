"""Compares the cache hits on one server of two data-parallel ranks with those on two separate servers."""

import subprocess

from harness.fleet import Failure, Fleet
from harness.routers import Site
from suites.vllm.documents import ENVIRONMENT, FLAGS, measure, start_serve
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
    site = Site(fleet, "separate", [fleet.host(1, 1)], [pod.url for pod in separate])
    start_serve(site)
    separate_rate = measure(site.urls[0], separate)
    fleet.kill(site.name)
    for pod in separate:
        pod.stop()

    (server,) = start_pods(fleet, 1, "--data-parallel-size", str(RANKS))
    direct_rate = measure(server.url, [server])
    site = Site(fleet, "ranks", [fleet.host(1, 1)], [server.url])
    start_serve(site)
    ranks_rate = measure(site.urls[0], [server])
    summary = f"{ranks_rate:.1%} hits on ranks, {separate_rate:.1%} on two servers, {direct_rate:.1%} without Rhumb"
    if ranks_rate < MIN_SHARE * separate_rate:
        raise Failure(summary)
    shown = subprocess.run([fleet.rhumb, "status", "pods"], capture_output=True, check=True, text=True).stdout
    if f"{RANKS} ranks" not in shown:
        raise Failure(f"rhumb status pods does not show the ranks:\n{shown}")
    return summary
