"""Compares the CPU time, memory and added latency of proxies in front of mock pods that respond at once."""

import argparse
import json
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
from dataclasses import dataclass
from pathlib import Path

from fleet import GRPC_PORT, HTTP_PORT, POD_PORT, ROOT, Failure, Fleet, open_fleet
from proxies import MODEL, OPENAI_PORT, PROXIES, Site, program, wait_for_port
from routing import positive

REFERENCE = "nginx"
MEMORY = "Peak memory"
TOKENS = 100  # per stream, as in instantpod


@dataclass(frozen=True)
class Shape:
    """A kind of request, and the load with which it is measured."""

    path: str
    body: bytes
    connections: int
    requests: int
    tokens: int = 0  # per response, if it is streamed

    @property
    def grpc(self) -> bool:
        return self.path.startswith("/inference.")


def encode(value: object) -> bytes:
    return json.dumps(value, separators=(",", ":")).encode()


def make_shapes(streams: int, prompt_kb: int) -> dict[str, Shape]:
    chat, triton = "/v1/chat/completions", f"/v2/models/{MODEL}"
    generate = {"text_input": "Hello", "parameters": {"stream": True, "max_tokens": TOKENS}}
    hello = {"model": MODEL, "stream": True, "max_tokens": TOKENS, "messages": [{"role": "user", "content": "Hello"}]}
    # Each message has 2 kB, with an escape sequence in every 16 bytes.
    history = {"model": MODEL, "messages": [{"role": "user", "content": "fourteen bytes\n" * 128}] * (prompt_kb // 2)}
    infer = {"inputs": [{"name": "text_input", "shape": [1], "datatype": "BYTES", "data": ["word " * 190]}]}
    # A ModelInferRequest with a model name (field 1) and 1,000 raw bytes (field 7).
    message = b"\x0a" + bytes([len(MODEL)]) + MODEL.encode() + b"\x3a\xe8\x07" + bytes(1000)
    call = b"\0" + len(message).to_bytes(4, "big") + message
    return {
        "triton-token": Shape(f"{triton}/generate_stream", encode(generate), streams, 2 * streams, TOKENS),
        "chat-token": Shape(chat, encode(hello), streams, 2 * streams, TOKENS),
        "chat": Shape(chat, encode(history), 32, max(32, 4000 * 64 // prompt_kb)),
        "infer": Shape(f"{triton}/infer", encode(infer), 64, 20_000),
        "grpc-infer": Shape("/inference.GRPCInferenceService/ModelInfer", call, 8, 10_000),
    }


def send(fleet: Fleet, url: str, shape: Shape, requests: int, *flags: str) -> None:
    """Sends requests with h2load, and fails unless every one gets a whole response."""
    (fleet.folder / "request").write_bytes(shape.body)
    protocol = ["-H", "content-type: application/json", "--h1"]
    if shape.grpc:
        protocol = ["-H", "content-type: application/grpc", "-H", "te: trailers"]
    command = [program("h2load"), *protocol, "-H", f"authorization: Bearer {fleet.key}", "-d", "request", *flags]
    output = subprocess.run(
        [*command, "-n", str(requests), url + shape.path], cwd=fleet.folder, capture_output=True, text=True, check=False
    ).stdout
    received = re.search(r"\((\d+)\) data", output)
    if f" {requests} 2xx" not in output or not received or int(received[1]) < requests * max(1000, 70 * shape.tokens):
        raise Failure(f"not every request to {url}{shape.path} got a whole response:\n{output[-700:]}")


def cpu_micros(fleet: Fleet, pid: int, url: str, shape: Shape) -> float:
    """Returns the process's CPU time per request, or per token of a stream."""
    clock = ~pid << 3 | 2  # Linux's clock for the CPU time of a process
    before = time.clock_gettime(clock)
    send(fleet, url, shape, shape.requests, "-c", str(shape.connections), "-m", "8" if shape.grpc else "1")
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


def measure(name: str, site: Site, shapes: dict[str, Shape], results: Results) -> None:
    """Starts a proxy on a core of its own, sends it every shape and stops it."""
    fleet, proxy, others = site.fleet, PROXIES[name], set(site.fleet.processes)
    own_cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {PROXY_CORE})
    proxy.start(site)
    os.sched_setaffinity(0, own_cores)
    (process,) = fleet.processes.keys() - others
    pid = fleet.processes[process].pid
    time.sleep(1)  # lets the proxy finish starting
    for label, shape in shapes.items():
        if proxy.chat_only and not shape.path.startswith("/v1/"):
            continue
        url = f"{'https' if site.tls else 'http'}://{site.host}:{proxy.grpc_port if shape.grpc else HTTP_PORT}"
        results.costs[name, label].append(cpu_micros(fleet, pid, url, shape))
        if not shape.tokens:
            results.latencies[name, label] += latencies(fleet, url, shape)
    peak_kb = Path(f"/proc/{pid}/status").read_text().partition("VmHWM:")[2].split()[0]
    results.costs[name, MEMORY].append(int(peak_kb) / 1024)
    fleet.check_running()
    fleet.kill(process)


def run(site: Site, names: list[str], shapes: dict[str, Shape], rounds: int) -> Results:
    results = Results()
    for number in range(rounds):
        print(f"round {number + 1} of {rounds}", file=sys.stderr)
        first = number % len(names)
        for name in names[first:] + names[:first]:
            measure(name, site, shapes, results)
        for label, shape in shapes.items():
            if not shape.tokens:
                url = f"http://{site.pods[0]}:{GRPC_PORT if shape.grpc else POD_PORT}"
                results.latencies["direct", label] += latencies(site.fleet, url, shape)
    return results


def cost_cell(results: Results, name: str, label: str) -> str:
    """Formats a median, and the median and range of its ratios to the reference in the same rounds."""
    own, reference = results.costs[name, label], results.costs[REFERENCE, label]
    if not own:
        return "–"
    cell = f"{statistics.median(own):.{0 if min(own) >= 30 else 1}f}"
    if name == REFERENCE or not reference:
        return cell
    ratios = [a / b for a, b in zip(own, reference, strict=True)]
    return f"{cell}: {statistics.median(ratios):.2f} ({min(ratios):.2f}–{max(ratios):.2f})"


def latency_cell(results: Results, name: str, label: str) -> str:
    own, direct = sorted(results.latencies[name, label]), sorted(results.latencies["direct", label])
    if not own:
        return "–"
    return " / ".join(str(own[math.floor(q * len(own))] - direct[math.floor(q * len(direct))]) for q in (0.5, 0.99))


def print_table(header: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
    print("", *(f"| {' | '.join(row)} |" for row in (header, ["---"] * len(header), *rows)), "", sep="\n")


def report(results: Results, names: list[str], shapes: dict[str, Shape]) -> None:
    print(f"CPU µs per token or request, and MiB. After the colon is the ratio to {REFERENCE}: median and range.")
    labels = [*shapes, MEMORY]
    print_table(["Proxy", *labels], [[name, *(cost_cell(results, name, label) for label in labels)] for name in names])
    if labels := [label for label, shape in shapes.items() if not shape.tokens]:
        print("Added latency in µs at p50 / p99, with one request at a time:")
        rows = [[name, *(latency_cell(results, name, label) for label in labels)] for name in names]
        print_table(["Proxy", *labels], rows)


def prepare(fleet: Fleet, options: argparse.Namespace) -> Site:
    """Writes the certificate and the key that proxies need, and starts the pods."""
    host, pods = fleet.host(1, 1), [fleet.host(2 + n // 250, 1 + n % 250) for n in range(options.pods)]
    certificate = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=bench"
    certificate += " -keyout tls.key -out tls.crt"
    subprocess.run([program("openssl"), *certificate.split()], cwd=fleet.folder, check=True, capture_output=True)
    (fleet.folder / "tls.pem").write_bytes(b"".join((fleet.folder / f).read_bytes() for f in ("tls.crt", "tls.key")))
    # These limits are checked for every request, but never reached.
    limits = (f"--{name}=1000000000" for name in ("requests-per-minute", "tokens-per-minute"))
    fleet.key = fleet.keygen("key", "limited", "--keys", "limited.yaml", *limits)["token"]
    # A stream has 40 tokens per second, or fewer if all together would exceed the total rate.
    interval = f"-interval={max(25, 1000 * options.streams // options.token_rate)}ms"
    addresses = [f"{pod}:{port}" for pod in pods for port in (POD_PORT, GRPC_PORT, OPENAI_PORT)]
    fleet.start("pods", options.pod, interval, *addresses)
    wait_for_port(fleet, pods[-1], OPENAI_PORT)
    return Site(fleet, host, pods, options.tls)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    add, shapes = parser.add_argument, list(make_shapes(1, 2))
    add("--rhumb", type=Path, default=ROOT / "bin/rhumb", help="the binary to run")
    add("--pod", type=Path, default=ROOT / "bin/instantpod", help="the binary of the mock pods")
    add("--proxies", nargs="+", choices=PROXIES, default=list(PROXIES), help="proxies to compare")
    add("--shapes", nargs="+", choices=shapes, default=shapes, help="kinds of request to send")
    add("--rounds", type=positive, default=5, help="runs per proxy")
    add("--tls", action="store_true", help="use TLS between the clients and the proxy")
    add("--pods", type=positive, default=2, help="mock pods")
    add("--streams", type=positive, default=500, help="concurrent streams")
    add("--token-rate", type=positive, default=20_000, help="most tokens per second of all streams together")
    add("--prompt-kb", type=positive, default=64, help="size of the chat's prompt, at least 2")
    options = parser.parse_args()
    if options.prompt_kb < 2:
        parser.error("--prompt-kb must be at least 2, the size of one message")
    return options


PROXY_CORE, *LOAD_CORES = sorted(os.sched_getaffinity(0))


def main() -> None:
    options = parse_options()
    if not LOAD_CORES:
        sys.exit("this benchmark needs two cores: one for the proxy, and one for the clients and the pods")
    os.sched_setaffinity(0, LOAD_CORES)
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    names = [name for name in dict.fromkeys(options.proxies) if not (options.tls and PROXIES[name].chat_only)]
    if not names:
        sys.exit("none of these proxies is measured with TLS: add others to --proxies, or remove --tls")
    shapes = {k: v for k, v in make_shapes(options.streams, options.prompt_kb).items() if k in options.shapes}
    with open_fleet(options.rhumb, "gateway") as fleet:
        results = run(prepare(fleet, options), names, shapes, options.rounds)
    report(results, names, shapes)


if __name__ == "__main__":
    main()
