"""Sends a load to one proxy, and measures its CPU time, its counts or its latency."""

import re
import subprocess
import time
from dataclasses import dataclass

from benchmarks import counts
from benchmarks.proxies import Proxy
from benchmarks.shapes import CHAT, Delay, Shape
from harness.fleet import HTTP_PORT, ROOT, Failure, Fleet
from harness.launch import TLS, program


@dataclass(frozen=True)
class Target:
    """A running proxy, or a pod."""

    fleet: Fleet
    origin: str  # its URL without the port
    proxy: Proxy
    key: str
    pid: int = 0
    admin: str | None = None  # the URL of Rhumb's admin API
    port: int = HTTP_PORT

    def takes(self, shape: Shape) -> bool:
        # A proxy that is far slower than the others cannot keep up with the tokens.
        return not self.proxy.chat_only or (
            shape.path.startswith("/v1/") and not (self.proxy.slowness > 1 and shape.tokens)
        )


def send(to: Target, shape: Shape, requests: int, *flags: str) -> None:
    """Sends requests with h2load, and fails unless every one gets a whole response."""
    folder, url = to.fleet.folder, f"{to.origin}:{to.proxy.grpc_port if shape.grpc else to.port}{shape.path}"
    (folder / "request").write_bytes(shape.body)
    protocol = ["-H", "content-type: application/json"]
    if shape.grpc:
        protocol = ["-H", "content-type: application/grpc", "-H", "te: trailers"]
    if not shape.http2_streams:
        protocol.append("--h1")
    command = [program("h2load"), *protocol, "-H", f"authorization: Bearer {to.key}", "-d", "request", *flags]
    output = subprocess.run(
        [*command, "-n", str(requests), url], cwd=folder, capture_output=True, text=True, check=False
    ).stdout
    received = re.search(r"\((\d+)\) data", output)
    if f" {requests} 2xx" not in output or not received or int(received[1]) < requests * shape.least_bytes:
        raise Failure(f"not every request to {url} got a whole response:\n{output[-700:]}")
    if shape.http2_streams and "Application protocol: h2" not in output:
        raise Failure(f"{url} did not use HTTP/2:\n{output[:700]}")


def send_load(to: Target, shape: Shape) -> int:
    """Sends a shape's load once, and returns the number of requests, or of tokens if those are measured."""
    flags = ["-c", str(shape.connections), "-m", str(max(1, shape.http2_streams))]
    if shape.connection_rate:
        flags += ["--rate", str(shape.connection_rate), "--rate-period", "100ms"]
    requests = max(shape.connections, shape.requests // to.proxy.slowness)
    send(to, shape, requests, *flags)
    return requests * max(1, shape.tokens)


def cpu_micros(to: Target, shape: Shape) -> float:
    """Returns the process's CPU time per request, or per token of a stream."""
    clock = ~to.pid << 3 | 2  # Linux's clock for the CPU time of a process
    before = time.clock_gettime(clock)
    units = send_load(to, shape)
    return (time.clock_gettime(clock) - before) * 1e6 / units


def latencies(to: Target, shape: Shape) -> list[int]:
    """Returns the microseconds that requests take when they are sent one at a time."""
    log = to.fleet.folder / "latencies"
    log.unlink(missing_ok=True)
    send(to, shape, min(500, shape.requests) // to.proxy.slowness or 1, "--log-file", str(log))
    return [int(line.split()[2]) for line in log.read_text().splitlines()]


def count(to: Target, shape: Shape) -> dict[str, float]:
    with counts.counting(to.pid, to.admin) as totals:
        units = send_load(to, shape)
    return {name: total / units for name, total in totals.items()}


def token_delays(to: Target, load: Delay) -> list[int]:
    """Returns the microseconds that each token takes from the pod to the client."""
    flags = {"url": f"{to.origin}:{to.port}{CHAT}", "key": to.key, "certificate": TLS["cert_file"]}
    flags |= {"streams": str(load.streams), "tokens": str(load.tokens), "interval": f"{load.interval_ms}ms"}
    command = [str(ROOT / "bin/tokendelay"), *(f"-{name}={value}" for name, value in flags.items())]
    done = subprocess.run(command, cwd=to.fleet.folder, capture_output=True, text=True, check=False)
    if done.returncode:
        raise Failure(f"the streams through {to.origin} failed: {done.stderr}")
    return [int(line) for line in done.stdout.split()]
