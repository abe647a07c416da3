"""Starts the lanes of the race: each router in front of its own workers."""

import json
import urllib.request
from functools import partial
from pathlib import Path

from benchmarks.routing.mocker import Lane, Mocker
from benchmarks.routing.prompts import Call, Message
from harness.fleet import POD_PORT, Fleet, http_url
from harness.launch import CacheAwareRouter, Nginx, Part, PeerGateways, launch
from harness.observe import wait_until

PREVIOUS = "previous"
CANDIDATES = {"rhumb": 2, "rhumb-x1": 1, "rhumb-x4": 4}  # the number of gateways
GATEWAYS = CANDIDATES | {PREVIOUS: 2}
RIVALS = ("smg", "vllm-router", "dynamo", "nginx")
MAX_PODS = 100


def router_of(lane: Lane, previous: Path) -> Part:
    if lane.name in GATEWAYS:
        return PeerGateways(lane.name, lane.hosts, lane.pods, previous.resolve() if lane.name == PREVIOUS else None)
    if lane.name == "nginx":
        return Nginx(lane.name, lane.hosts[0], lane.pods)
    return CacheAwareRouter(lane.name, lane.hosts[0], lane.pods, lane.name.replace("-", "_"), lane.ranks)


def start_workers(fleet: Fleet, name: str, subnet: int, pods: int, ranks: int) -> Mocker:
    hosts = [fleet.host(subnet, 1 + n) for n in range(GATEWAYS.get(name, 1))]
    pod_urls = [http_url(fleet.host(subnet, 101 + n), POD_PORT) for n in range(pods // ranks)]
    lane = Lane(name, hosts, pod_urls, ranks)
    if name == "dynamo":  # its router is the workers' own frontend
        mocker = Mocker(fleet, lane, hosts[0])
        mocker.start("kv")
    else:
        mocker = Mocker(fleet, lane, fleet.host(subnet, 100))
        mocker.start("direct")
    return mocker


def serves_chat(url: str) -> bool:
    body = json.dumps(Call([Message("user", "aaa")], reply_words=1).body()).encode()
    request = urllib.request.Request(url + "/v1/chat/completions", body, {"Content-Type": "application/json"})
    try:
        with urllib.request.urlopen(request, timeout=20) as response:
            return b"prompt_tokens" in response.read()
    except OSError:
        return False


def start(fleet: Fleet, names: list[str], pods: int, ranks: int, previous: Path) -> list[Lane]:
    mockers = [start_workers(fleet, name, subnet, pods, ranks) for subnet, name in enumerate(names, 1)]
    for mocker in mockers:
        mocker.wait_until_ready()
        if mocker.lane.name != "dynamo":
            mocker.start_pods()
            launch(fleet, router_of(mocker.lane, previous))
        for url in mocker.lane.urls:
            wait_until(partial(serves_chat, url), f"{mocker.lane.name} served a chat")
    return [mocker.lane for mocker in mockers]
