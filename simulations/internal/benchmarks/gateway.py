"""Compares the CPU time, memory and added latency of proxies in front of mock pods that respond at once."""

import argparse
import math
import os
import re
import resource
import statistics
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from benchmarks.arguments import positive
from benchmarks.intervals import LEGEND, paired
from benchmarks.proxies import PROXIES, Layout, Proxy, deployed_proxies, start_rhumb, wait_for_port
from benchmarks.shapes import Shape, deployed_shapes, plain_shapes
from harness.fleet import GRPC_PORT, HTTP_PORT, OPENAI_PORT, POD_PORT, ROOT, Failure, Fleet, open_fleet
from harness.launch import make_certificate, program

REFERENCE = "nginx"
MEMORY = "Peak memory"
PREVIOUS = "rhumb-previous"


@dataclass(frozen=True)
class Comparison:
    """The proxies and shapes of one table."""

    title: str
    proxies: dict[str, Proxy]
    shapes: dict[str, Shape]
    deployed: bool = False


def send(fleet: Fleet, url: str, shape: Shape, requests: int, *flags: str) -> None:
    """Sends requests with h2load, and fails unless every one gets a whole response."""
    (fleet.folder / "request").write_bytes(shape.body)
    protocol = ["-H", "content-type: application/json"]
    if shape.grpc:
        protocol = ["-H", "content-type: application/grpc", "-H", "te: trailers"]
    if not shape.http2_streams:
        protocol.append("--h1")
    command = [program("h2load"), *protocol, "-H", f"authorization: Bearer {fleet.key}", "-d", "request", *flags]
    output = subprocess.run(
        [*command, "-n", str(requests), url + shape.path], cwd=fleet.folder, capture_output=True, text=True, check=False
    ).stdout
    received = re.search(r"\((\d+)\) data", output)
    if f" {requests} 2xx" not in output or not received or int(received[1]) < requests * shape.least_bytes:
        raise Failure(f"not every request to {url}{shape.path} got a whole response:\n{output[-700:]}")
    if shape.http2_streams and "Application protocol: h2" not in output:
        raise Failure(f"{url} did not use HTTP/2:\n{output[:700]}")


def cpu_micros(fleet: Fleet, pid: int, url: str, shape: Shape) -> float:
    """Returns the process's CPU time per request, or per token of a stream."""
    clock = ~pid << 3 | 2  # Linux's clock for the CPU time of a process
    flags = ["-c", str(shape.connections), "-m", str(max(1, shape.http2_streams))]
    if shape.connection_rate:
        flags += ["--rate", str(shape.connection_rate), "--rate-period", "100ms"]
    before = time.clock_gettime(clock)
    send(fleet, url, shape, shape.requests, *flags)
    return (time.clock_gettime(clock) - before) * 1e6 / shape.requests / max(1, shape.tokens)


def latencies(fleet: Fleet, url: str, shape: Shape) -> list[int]:
    """Returns the microseconds that requests take when they are sent one at a time."""
    log = fleet.folder / "latencies"
    log.unlink(missing_ok=True)
    send(fleet, url, shape, min(500, shape.requests), "--log-file", str(log))
    return [int(line.split()[2]) for line in log.read_text().splitlines()]


class Results:
    def __init__(self) -> None:
        # Both are indexed by proxy and shape. costs has one value per round.
        self.costs: dict[tuple[str, str], list[float]] = defaultdict(list)
        self.latencies: dict[tuple[str, str], list[int]] = defaultdict(list)


def measure(name: str, layout: Layout, comparison: Comparison, results: Results) -> None:
    """Starts a proxy on a core of its own, sends it every shape and stops it."""
    fleet, proxy, others = layout.fleet, comparison.proxies[name], set(layout.fleet.processes)
    own_cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {PROXY_CORE})
    proxy.start(layout)
    os.sched_setaffinity(0, own_cores)
    (process,) = fleet.processes.keys() - others
    pid = fleet.processes[process].pid
    time.sleep(1)  # lets the proxy finish starting
    for label, shape in comparison.shapes.items():
        if proxy.chat_only and not shape.path.startswith("/v1/"):
            continue
        url = f"{'https' if layout.tls else 'http'}://{layout.host}:{proxy.grpc_port if shape.grpc else HTTP_PORT}"
        results.costs[name, label].append(cpu_micros(fleet, pid, url, shape))
        if shape.timed:
            results.latencies[name, label] += latencies(fleet, url, shape)
    peak_kb = Path(f"/proc/{pid}/status").read_text().partition("VmHWM:")[2].split()[0]
    results.costs[name, MEMORY].append(int(peak_kb) / 1024)
    fleet.check_running()
    fleet.kill(process)


def run(layout: Layout, comparison: Comparison, rounds: int) -> Results:
    results, names = Results(), list(comparison.proxies)
    for number in range(rounds):
        print(f"{comparison.title}: round {number + 1} of {rounds}", file=sys.stderr)
        first = number % len(names)
        for name in names[first:] + names[:first]:
            measure(name, layout, comparison, results)
        for label, shape in comparison.shapes.items():
            if shape.timed:
                url = f"http://{layout.pods[0]}:{GRPC_PORT if shape.grpc else POD_PORT}"
                results.latencies["direct", label] += latencies(layout.fleet, url, shape)
    return results


def cost_cell(results: Results, name: str, label: str) -> str:
    """Formats a median, and the ratio to the reference in the same rounds."""
    own, reference = results.costs[name, label], results.costs[REFERENCE, label]
    if not own:
        return "–"
    cell = f"{statistics.median(own):.{0 if min(own) >= 30 else 1}f}"
    if name == REFERENCE or not reference:
        return cell
    return f"{cell}: {paired(zip(own, reference, strict=True))}"


def latency_cell(results: Results, name: str, label: str) -> str:
    own, direct = sorted(results.latencies[name, label]), sorted(results.latencies["direct", label])
    if not own:
        return "–"
    return " / ".join(str(own[math.floor(q * len(own))] - direct[math.floor(q * len(direct))]) for q in (0.5, 0.99))


def print_table(header: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
    print("", *(f"| {' | '.join(row)} |" for row in (header, ["---"] * len(header), *rows)), "", sep="\n")


def report(results: Results, comparison: Comparison) -> None:
    names, shapes = comparison.proxies, comparison.shapes
    print(f"{comparison.title}.")
    print(f"Median CPU µs per token or request, and MiB. After the colon is the ratio to {REFERENCE}. {LEGEND}")
    labels = [*shapes, MEMORY]
    print_table(["Proxy", *labels], [[name, *(cost_cell(results, name, label) for label in labels)] for name in names])
    if labels := [label for label, shape in shapes.items() if shape.timed]:
        print("Added latency in µs at p50 / p99, with one request at a time:")
        rows = [[name, *(latency_cell(results, name, label) for label in labels)] for name in names]
        print_table(["Proxy", *labels], rows)


def prepare(fleet: Fleet, options: argparse.Namespace) -> Layout:
    """Writes the certificate and the key that proxies need, and starts the pods."""
    host, pods = fleet.host(1, 1), [fleet.host(2 + n // 250, 1 + n % 250) for n in range(options.pods)]
    make_certificate(fleet, "DNS:bench")
    (fleet.folder / "tls.pem").write_bytes(b"".join((fleet.folder / f).read_bytes() for f in ("tls.crt", "tls.key")))
    # These limits are checked for every request, but never reached.
    limits = (f"--{name}=1000000000" for name in ("requests-per-minute", "tokens-per-minute"))
    fleet.key = fleet.keygen("key", "limited", "--keys", "limited.yaml", *limits)["token"]
    addresses = [f"{pod}:{port}" for pod in pods for port in (POD_PORT, GRPC_PORT, OPENAI_PORT)]
    fleet.start("pods", options.pod, *addresses)
    wait_for_port(fleet, pods[-1], OPENAI_PORT)
    return Layout(fleet, host, pods, options.tls)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    add, shapes = parser.add_argument, [*plain_shapes(1, 1, 2), *deployed_shapes()]
    add("--rhumb", type=Path, default=ROOT / "bin/rhumb", help="the binary to run")
    add("--previous", type=Path, help=f"another binary, which is measured under the name {PREVIOUS}")
    add("--pod", type=Path, default=ROOT / "bin/instantpod", help="the binary of the mock pods")
    add("--proxies", nargs="+", choices=PROXIES, default=list(PROXIES), help="proxies to compare")
    add("--shapes", nargs="+", choices=shapes, default=shapes, help="kinds of request to send")
    add("--rounds", type=positive, default=5, help="runs per proxy")
    add("--pods", type=positive, default=2, help="mock pods")
    add = parser.add_argument_group(
        "forwarding only", f"These options apply to {', '.join(plain_shapes(1, 1, 2))}."
    ).add_argument
    add("--tls", action="store_true", help="use TLS between the clients and the proxy")
    add("--streams", type=positive, default=500, help="concurrent streams")
    add("--token-rate", type=positive, default=20_000, help="most tokens per second of all streams together")
    add("--prompt-kb", type=positive, default=64, help="size of the chat's prompt, at least 2")
    options = parser.parse_args()
    if options.prompt_kb < 2:
        parser.error("--prompt-kb must be at least 2, the size of one message")
    return options


def select(options: argparse.Namespace) -> list[Comparison]:
    """Returns the comparisons for which the options name both a proxy and a shape."""
    names = [*options.proxies, PREVIOUS]
    binaries = {"rhumb": options.rhumb} | ({PREVIOUS: options.previous} if options.previous else {})
    plain = {name: proxy for name, proxy in PROXIES.items() if not (options.tls and proxy.chat_only)}
    if options.previous:
        plain[PREVIOUS] = replace(
            PROXIES["rhumb"], start=partial(start_rhumb, False, binary=options.previous.resolve())
        )
    selected = []
    for whole in (
        Comparison("Forwarding only", plain, plain_shapes(options.streams, options.token_rate, options.prompt_kb)),
        Comparison("As deployed", deployed_proxies(binaries), deployed_shapes(), deployed=True),
    ):
        proxies = {name: proxy for name, proxy in whole.proxies.items() if name in names}
        shapes = {label: shape for label, shape in whole.shapes.items() if label in options.shapes}
        if proxies and shapes:
            selected.append(replace(whole, proxies=proxies, shapes=shapes))
    return selected


PROXY_CORE, *LOAD_CORES = sorted(os.sched_getaffinity(0))


def main() -> None:
    options = parse_options()
    if not LOAD_CORES:
        sys.exit("this benchmark needs two cores: one for the proxy, and one for the clients and the pods")
    os.sched_setaffinity(0, LOAD_CORES)
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    comparisons = select(options)
    if not comparisons:
        sys.exit("none of these proxies is measured with these shapes and options: add others to --proxies")
    with open_fleet(options.rhumb, "gateway") as fleet:
        layout = prepare(fleet, options)
        for comparison in comparisons:
            own_layout = replace(layout, tls=True, deployed=True) if comparison.deployed else layout
            report(run(own_layout, comparison, options.rounds), comparison)


if __name__ == "__main__":
    main()
