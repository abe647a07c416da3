"""Cache routing over Triton's gRPC API."""

import itertools
import json
import re
import subprocess
from typing import Any

from harness.fleet import SUITES, TRITON, Failure, Fleet
from harness.launch import wait_for_ready_rows
from suites.admission.calls import require, start_gateway

PODS = ["triton-1", "triton-2", "triton-3"]
MODELS = ["llm", "streaming_llm"]
MAX_MOVED_SHARE = 0.05
# The fewest pods that each way of calling must use. Requests that overlap on a stream share its pod.
WAYS = {"unary": len(PODS), "stream-per-turn": len(PODS), "one-stream": len(PODS), "overlapping": 1}


def converse(fleet: Fleet, address: str, way: str) -> dict[str, Any]:
    """Returns the responses by request ID."""
    client = subprocess.run(
        [TRITON / "venv/bin/python", SUITES / "clients/conversations_client.py", address, fleet.key, way],
        capture_output=True,
        text=True,
        check=False,
    )
    if client.returncode:
        raise Failure(f"{way}: the client of {address} failed: {client.stderr[-1000:]}")
    return dict(json.loads(client.stdout))


def read_paths(fleet: Fleet, way: str) -> list[list[str]]:
    """Returns the pods that served each conversation, in the order of its turns."""
    served: dict[str, dict[int, str]] = {}
    for pod in PODS:
        for conversation, turn in re.findall(rf"request {way}-(\d+)/(\d+)", (fleet.folder / f"{pod}.log").read_text()):
            served.setdefault(conversation, {})[int(turn)] = pod
    return [[pods[turn] for turn in sorted(pods)] for pods in served.values()]


def grpc_caches(fleet: Fleet) -> str:
    pods = [fleet.start_triton(name, fleet.host(1, number), MODELS) for number, name in enumerate(PODS, 11)]
    for pod in pods:
        del pod["models"]  # the gateway discovers them
    agent = start_gateway(fleet, pods)
    wait_for_ready_rows(fleet, agent.host, len(PODS) * len(MODELS))
    gateway = agent.url.removeprefix("http://")
    findings = []
    passed = True
    for way, fewest_pods in WAYS.items():
        responses = converse(fleet, gateway, way)
        paths = read_paths(fleet, way)
        require(sum(map(len, paths)) == len(responses), f"{way}: the pods did not log every request")
        require(responses == converse(fleet, pods[0]["grpc"], way), f"{way}: the responses differ from the direct ones")
        moves = [earlier != later for path in paths for earlier, later in itertools.pairwise(path)]
        used_pods = len(set(itertools.chain(*paths)))
        passed = passed and sum(moves) <= MAX_MOVED_SHARE * len(moves) and used_pods >= fewest_pods
        findings.append(f"{way}: {sum(moves)} of {len(moves)} turns moved, on {used_pods} of {len(PODS)} pods")
    return require(passed, "; ".join(findings))
