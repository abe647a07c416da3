"""Starts a gateway without settings, and times calls."""

import json
import time
import urllib.error
import urllib.request
from collections.abc import Sequence
from typing import Any, NamedTuple

from harness.fleet import Failure, Fleet
from harness.launch import KEYS, LoneAgent, launch


class Call(NamedTuple):
    status: int
    first: float  # seconds until the first line of the response
    took: float


def start_gateway(fleet: Fleet, pods: Sequence[dict[str, Any]]) -> LoneAgent:
    """Returns a new agent, which accepts the fleet's keys."""
    agent = LoneAgent("agent", fleet.host(2, 1), pods, counts=lambda row: "config" in row, settings={"auth": KEYS})
    launch(fleet, agent)
    return agent


def post(url: str, key: str, body: Any) -> Call:
    headers = {"Content-Type": "application/json", "Authorization": f"Bearer {key}"}
    request = urllib.request.Request(url, json.dumps(body).encode(), headers)
    began = time.monotonic()
    try:
        response = urllib.request.urlopen(request, timeout=600)
    except urllib.error.HTTPError as error:
        response = error
    with response:
        response.readline()
        first = time.monotonic() - began
        response.read()
        return Call(response.status, first, time.monotonic() - began)


def chat(url: str, key: str, model: str, text: str, **fields: Any) -> Call:
    body = {"model": model, "messages": [{"role": "user", "content": text}], "temperature": 0, **fields}
    call = post(url + "/v1/chat/completions", key, body)
    if call.status != 200:
        raise Failure(f"{url} responded with status {call.status}")
    return call


def require(holds: bool, seen: str) -> str:
    if not holds:
        raise Failure(seen)
    return seen
