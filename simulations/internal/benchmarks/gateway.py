"""Compares the CPU time, memory and added latency of proxies in front of mock pods that respond at once."""

import argparse
import math
import os
import resource
import statistics
import sys
import time
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from benchmarks import counts
from benchmarks.arguments import positive
from benchmarks.intervals import LEGEND, paired
from benchmarks.loads import Target, count, cpu_micros, latencies, send_load, token_delays
from benchmarks.proxies import PROXIES, Layout, Proxy, deployed_proxies, start_rhumb, wait_for_port
from benchmarks.shapes import DELAYS, Delay, Shape, deployed_shapes, plain_shapes
from harness.fleet import ADMIN_PORT, GRPC_PORT, OPENAI_PORT, POD_PORT, ROOT, Fleet, http_url, open_fleet
from harness.launch import make_certificate

REFERENCE = "nginx"
MEMORY = "Peak memory"
PERCENTILES = (50, 99)  # of the delays of tokens
PREVIOUS = "-previous"  # ends the name of a build of Rhumb that is the one of --previous


@dataclass(frozen=True)
class Comparison:
    """The proxies and shapes of one table."""

    title: str
    proxies: dict[str, Proxy]
    shapes: dict[str, Shape]
    deployed: bool = False
    delays: dict[str, Delay] = field(default_factory=dict)


class Results:
    def __init__(self) -> None:
        # All are indexed by proxy and shape. costs has one value per round.
        self.costs: dict[tuple[str, str], list[float]] = defaultdict(list)
        self.latencies: dict[tuple[str, str], list[int]] = defaultdict(list)
        self.counts: dict[tuple[str, str], dict[str, float]] = {}


def start(name: str, proxy: Proxy, layout: Layout) -> Target:
    """Starts a proxy on the proxies' core."""
    fleet, others = layout.fleet, set(layout.fleet.processes)
    own_cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {PROXY_CORE})
    proxy.start(layout)
    os.sched_setaffinity(0, own_cores)
    (process,) = fleet.processes.keys() - others
    admin = http_url(layout.host, ADMIN_PORT) if name.startswith("rhumb") else None
    origin = f"{'https' if layout.tls else 'http'}://{layout.host}"
    return Target(fleet, origin, proxy, fleet.key, fleet.processes[process].pid, admin)


def measure(targets: dict[str, Target], label: str, shape: Shape, results: Results) -> None:
    """Adds one round of a shape. The proxies take short turns, so that a slow spell of the machine meets them all."""
    names = [name for name, target in targets.items() if target.takes(shape)]
    turns = defaultdict(list)
    if shape.turns > 1:
        for name in names:
            send_load(targets[name], shape)  # opens connections to the pods, and grows the heap
    for turn in range(shape.turns):
        for name in reversed(names) if turn % 2 else names:
            turns[name].append(cpu_micros(targets[name], shape))
    for name in names:
        results.costs[name, label].append(statistics.fmean(turns[name]))
        if shape.timed:
            results.latencies[name, label] += latencies(targets[name], shape)


def run(layout: Layout, comparison: Comparison, rounds: int, with_counts: bool) -> Results:
    results, names, fleet = Results(), list(comparison.proxies), layout.fleet
    pod = Target(fleet, f"http://{layout.pods[0]}", replace(PROXIES[REFERENCE], grpc_port=GRPC_PORT), "", port=POD_PORT)
    for number in range(rounds):
        print(f"{comparison.title}: round {number + 1} of {rounds}", file=sys.stderr)
        first, others = number % len(names), set(fleet.processes)
        targets = {
            name: start(
                name, comparison.proxies[name], replace(layout, name=name, host=fleet.host(1, 1 + names.index(name)))
            )
            for name in names[first:] + names[:first]
        }
        time.sleep(1)  # lets the proxies finish starting
        for label, shape in comparison.shapes.items():
            measure(targets, label, shape, results)
            if shape.timed:
                results.latencies["direct", label] += latencies(pod, shape)
        for name, target in targets.items():
            for label, load in comparison.delays.items():
                percentiles = statistics.quantiles(token_delays(target, load), n=100)
                for p in PERCENTILES:
                    results.costs[name, f"{label} p{p}"].append(percentiles[p - 1])
            peak_kb = Path(f"/proc/{target.pid}/status").read_text().partition("VmHWM:")[2].split()[0]
            results.costs[name, MEMORY].append(int(peak_kb) / 1024)
            for label, shape in comparison.shapes.items():
                if with_counts and number == rounds - 1 and target.takes(shape):
                    results.counts[name, label] = count(target, shape)
        fleet.check_running()
        fleet.kill(*fleet.processes.keys() - others)
    return results


def cost_cell(results: Results, name: str, label: str, other: str = REFERENCE) -> str:
    """Formats a median, and the ratio to another proxy in the same rounds."""
    own, reference = results.costs[name, label], results.costs[other, label]
    if not own:
        return "–"
    cell = f"{statistics.median(own):.{0 if min(own) >= 30 else 1}f}"
    if name == other or not reference:
        return cell
    return f"{cell}: {paired(zip(own, reference, strict=True))}"


def latency_cell(results: Results, name: str, label: str) -> str:
    own, direct = sorted(results.latencies[name, label]), sorted(results.latencies["direct", label])
    if not own:
        return "–"
    return " / ".join(str(own[math.floor(q * len(own))] - direct[math.floor(q * len(direct))]) for q in (0.5, 0.99))


def print_table(header: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
    print("", *(f"| {' | '.join(row)} |" for row in (header, ["---"] * len(header), *rows)), "", sep="\n")


def rival_pairs(names: Sequence[str]) -> list[tuple[str, str]]:
    """Pairs each current build of Rhumb with its previous one, and the one with all features with the LLM routers."""
    routers = [name for name, proxy in PROXIES.items() if proxy.chat_only]
    pairs = [(name, name + PREVIOUS) for name in names] + [("rhumb-all-features", name) for name in routers]
    return [pair for pair in pairs if set(pair) <= set(names)]


def report(results: Results, comparison: Comparison) -> None:
    names, shapes = comparison.proxies, comparison.shapes
    print(f"{comparison.title}.")
    print("Median CPU µs per token or request, µs of delay, and MiB.")
    print(f"After the colon is the ratio to {REFERENCE}. {LEGEND}")
    labels = [*shapes, *(f"{label} p{p}" for label in comparison.delays for p in PERCENTILES), MEMORY]
    print_table(["Proxy", *labels], [[name, *(cost_cell(results, name, label) for label in labels)] for name in names])
    if pairs := rival_pairs(list(names)):
        print("Rhumb's ratio to its previous build and to other LLM routers:")
        rows = [
            [name, other, *(cost_cell(results, name, label, other).partition(": ")[2] or "–" for label in labels)]
            for name, other in pairs
        ]
        print_table(["Proxy", "Ratio to", *labels], rows)
    if results.counts:
        print("Counts per token or request, from one load:")
        rows = [
            [*key, *(f"{own[name]:.2f}" if name in own else "–" for name in counts.NAMES)]
            for key, own in results.counts.items()
        ]
        print_table(["Proxy", "Shape", *counts.NAMES], rows)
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
    add, shapes = parser.add_argument, [*plain_shapes(1, 1, 2), *deployed_shapes(), *DELAYS]
    add("--rhumb", type=Path, default=ROOT / "bin/rhumb", help="the binary to run")
    add("--previous", type=Path, help=f"another binary, which is measured under names that end in {PREVIOUS}")
    add("--pod", type=Path, default=ROOT / "bin/instantpod", help="the binary of the mock pods")
    add("--proxies", nargs="+", choices=PROXIES, default=list(PROXIES), help="proxies to compare")
    add("--shapes", nargs="+", choices=shapes, default=shapes, help="kinds of request to send")
    add("--rounds", type=positive, default=5, help="runs per proxy")
    add("--counts", action="store_true", help="also count instructions, system calls and allocations; needs perf")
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
    names = [name + suffix for name in options.proxies for suffix in ("", PREVIOUS)]
    binaries = {"rhumb": options.rhumb}
    plain = {name: proxy for name, proxy in PROXIES.items() if not (options.tls and proxy.chat_only)}
    if options.previous:
        binaries["rhumb" + PREVIOUS] = options.previous
        for name, features in (("rhumb", False), ("rhumb-all-features", True)):
            previous = partial(start_rhumb, features, binary=options.previous.resolve())
            plain[name + PREVIOUS] = replace(plain[name], start=previous)
    selected = []
    for whole in (
        Comparison("Forwarding only", plain, plain_shapes(options.streams, options.token_rate, options.prompt_kb)),
        Comparison("As deployed", deployed_proxies(binaries), deployed_shapes(), deployed=True, delays=DELAYS),
    ):
        proxies = {name: proxy for name, proxy in whole.proxies.items() if name in names}
        shapes = {label: shape for label, shape in whole.shapes.items() if label in options.shapes}
        delays = {label: load for label, load in whole.delays.items() if label in options.shapes}
        if proxies and (shapes or delays):
            selected.append(replace(whole, proxies=proxies, shapes=shapes, delays=delays))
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
            report(run(own_layout, comparison, options.rounds, options.counts), comparison)


if __name__ == "__main__":
    main()
