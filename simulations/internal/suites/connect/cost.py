"""Measures what rhumb connect adds: memory, latency and processor time."""

import http.client
import json
import re
import ssl
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness.fleet import HTTP_PORT, Failure, cpu_seconds, open_fleet
from suites.connect.site import MODEL, STREAMS, Site, start_site

IDLE_MIB = 40
REQUESTS = 500
TOKENS = 1000  # of each of STREAMS streams


def complete(site: Site, connection: http.client.HTTPConnection, tokens: int) -> float:
    """Streams a completion and returns the seconds to its first token."""
    body = json.dumps({"model": MODEL, "prompt": "Hello", "max_tokens": tokens, "stream": True})
    began = time.perf_counter()
    connection.request("POST", "/v1/completions", body, {"Authorization": f"Bearer {site.fleet.key}"})
    response = connection.getresponse()
    response.readline()
    first_token = time.perf_counter() - began
    if b"[DONE]" not in response.read():
        raise Failure(f"a stream with status {response.status} is incomplete")
    return first_token


def resident_mib(pid: int, kind: str = "VmRSS") -> float:
    return int(re.findall(kind + r":\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) / 1024


def measure(rhumb: Path) -> bool:
    print("\nThe proxy's cost, on simulated pods", flush=True)
    with open_fleet(rhumb, "connect") as fleet:
        site = start_site(fleet, real=False, token_gap="10ms")
        proxy, agent = fleet.processes["connect"], fleet.processes["eu-west-agent-1"]
        direct = http.client.HTTPSConnection(fleet.host(1, 1), HTTP_PORT, context=ssl.create_default_context())
        proxied = http.client.HTTPConnection(site.address)
        complete(site, proxied, 1)
        idle = resident_mib(proxy.pid)
        print(f"idle after one request: {idle:.1f} MiB resident (limit: {IDLE_MIB} MiB),", end=" ")
        print(f"of which {resident_mib(proxy.pid, 'RssFile'):.1f} MiB are shared pages of the program file")

        pairs = [(complete(site, direct, 1), complete(site, proxied, 1)) for _ in range(REQUESTS)]
        without, through = (statistics.median(times) * 1000 for times in zip(*pairs, strict=True))
        print(
            f"median first token of {REQUESTS} alternating requests: {without:.2f} ms direct, {through:.2f} ms proxied"
        )

        before = cpu_seconds(proxy), cpu_seconds(agent)
        with ThreadPoolExecutor(STREAMS) as pool:
            list(pool.map(lambda _: complete(site, http.client.HTTPConnection(site.address), TOKENS), range(STREAMS)))
        own, agents = (
            (cpu_seconds(p) - b) / (STREAMS * TOKENS) * 1e6 for p, b in zip((proxy, agent), before, strict=True)
        )
        print(f"processor time per token, {STREAMS} streams: {own:.0f} µs, {own / agents:.2f} times the agent's")
        print(f"after the load: {resident_mib(proxy.pid):.1f} MiB resident")
        return idle <= IDLE_MIB
