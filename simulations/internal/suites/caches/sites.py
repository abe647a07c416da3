"""Starts the regions of a row."""

import os
import sys

from benchmarks.parity.vllm_standin import MODEL
from harness.fleet import HARNESS, POD_PORT, Fleet
from harness.launch import Directors, Region, launch
from suites.caches import engine
from suites.vllm.launcher import PLUGIN

# Rhumb's rows.
WAIT = "wait"
DEFAULT = "default"
PREVIOUS = "previous"

LOCATIONS = {"dublin": "aws/eu-west-1", "london": "aws/eu-west-2", "paris": "aws/eu-west-3"}
POD_COUNTS = dict.fromkeys(LOCATIONS, engine.PODS)


def host(fleet: Fleet, region: str, number: int) -> str:
    return fleet.host(1 + list(LOCATIONS).index(region), number)


def pod_hosts(fleet: Fleet, region: str, count: int = engine.PODS) -> dict[str, str]:
    return {f"{region}-pod-{n}": host(fleet, region, 100 + n) for n in range(1, count + 1)}


def start_modelled_pods(fleet: Fleet, region: str, speed: float, count: int = engine.PODS) -> None:
    environment = engine.pace(speed) | {"PYTHONPATH": f"{HARNESS.parent}{os.pathsep}{PLUGIN}"}
    fleet.start(
        f"{region}-pods",
        *("env", *(f"{name}={value}" for name, value in environment.items())),
        *(sys.executable, "-m", "suites.caches.modelled_pods", *pod_hosts(fleet, region, count).values()),
    )


def start_rhumb(
    fleet: Fleet, row: str, gateways: dict[str, int], pod_counts: dict[str, int] = POD_COUNTS
) -> dict[str, list[str]]:
    """Starts a director and so many gateways in each region, and returns their URLs."""
    model = {"name": MODEL} | ({"cache_overflow": "wait"} if row == WAIT else {})
    regions = []
    for region, count in gateways.items():
        hosts = [host(fleet, region, n) for n in range(1, count + 1)]
        pods = [
            {"name": name, "openai": f"{address}:{POD_PORT}", "models": [MODEL]}
            for name, address in pod_hosts(fleet, region, pod_counts[region]).items()
        ]
        regions.append(Region(region, hosts, pods, location=LOCATIONS[region], settings={"models": [model]}))
    launch(fleet, Directors(), *regions)
    return {region.name: list(map(region.url, region.hosts)) for region in regions}


def start_modelled(fleet: Fleet, row: str, gateways: dict[str, int], speed: float) -> dict[str, list[str]]:
    for region in gateways:
        start_modelled_pods(fleet, region, speed)
    return start_rhumb(fleet, row, gateways)
