"""Starts a gateway without settings, and times calls."""

import json
import time
import urllib.error
import urllib.request
from collections.abc import Sequence
from typing import Any, NamedTuple

from harness.fleet import ADMIN_PORT, HTTP_PORT, Failure, Fleet, http_url


class Call(NamedTuple):
    status: int
    first: float  # seconds until the first line of the response
    took: float


def start_gateway(fleet: Fleet, pods: Sequence[dict[str, Any]]) -> str:
    """Returns the URL of a new agent, which accepts the fleet's keys."""
    host = fleet.host(2, 1)
    agent = {
        "listen": [f"{host}:{HTTP_PORT}"],
        "discovery": [{"type": "static", "pods": pods}],
        "auth": {"mode": "keys", "keys_file": "keys.yaml", "pepper_file": "pepper"},
    }
    (fleet.folder / "agent.yaml").write_text(json.dumps({"admin": {"listen": f"{host}:{ADMIN_PORT}"}, "agent": agent}))
    fleet.start("agent", fleet.rhumb, "agent", "--config", "agent.yaml")
    fleet.wait_for(
        http_url(host, ADMIN_PORT) + "/api/v1/pods",
        lambda page: len({pod["id"] for pod in page if pod["state"] == "ready" and "config" in pod}) == len(pods),
    )
    return http_url(host)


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
