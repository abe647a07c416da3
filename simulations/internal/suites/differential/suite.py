"""Sends the same requests to real engines directly and through Rhumb, and compares the results."""

import argparse
import json
import os
import subprocess
import time
from collections import Counter, defaultdict
from pathlib import Path
from typing import Any

from harness.fleet import (
    HARNESS,
    HTTP_PORT,
    ROOT,
    SUITES,
    TOOLS,
    TRITON,
    Failure,
    Fleet,
    die_with_parent,
    http_url,
    open_fleet,
)
from harness.launch import Directors, Region, Serve, launch
from suites.differential.compare import abbreviate, describe_difference, is_valid_baseline, normalize
from suites.differential.deltas import join_deltas
from suites.differential.explained import EXPLANATIONS, Explanation

MODEL = "hf/smol:135m"
TRITON_MODELS = ("echo", "history", "words")
CLIENT_SECONDS = 900

CLIENTS: dict[str, list[str | Path]] = {
    "openai-1": [TOOLS / "openai1/bin/python", "openai_client.py"],
    "openai-2": [TOOLS / "openai2/bin/python", "openai_client.py"],
    "openai-latest": [TOOLS / "latest/bin/python", "openai_client.py"],
    "openai-node": ["node", "openai_client.cjs"],
    "anthropic": [TOOLS / "latest/bin/python", "anthropic_client.py"],
    "http": [TOOLS / "latest/bin/python", "http_client.py"],
    "triton-http": [TRITON / "venv/bin/python", "triton_client.py", "http"],
    "triton-grpc": [TRITON / "venv/bin/python", "triton_client.py", "grpc"],
}
# rhumb serve runs the same gateway, so two clients are enough for it.
SERVE_CLIENTS = ("openai-latest", "http")


def start(fleet: Fleet) -> list[dict[str, Any]]:
    """Starts llama-servers and Tritons behind Rhumb, and returns the clients' targets."""
    flags = ("--embeddings", "--pooling", "mean", "--chat-template-file", str(HARNESS / "models/tools.jinja"))
    llamas = [fleet.start_llama(f"llama-{n}", fleet.host(2, n), MODEL, *flags) for n in (1, 2)]
    reranker = fleet.start_llama("reranker", fleet.host(3, 1), "reranker", "--reranking")
    tritons = [fleet.start_triton(f"triton-{n}", fleet.host(4, n), TRITON_MODELS) for n in (1, 2)]
    return start_paths(fleet, "llama.cpp", llamas, reranker, tritons)


def start_paths(
    fleet: Fleet, engine: str, chats: list[dict[str, Any]], reranker: dict[str, Any], tritons: list[dict[str, Any]]
) -> list[dict[str, Any]]:
    """Puts Rhumb in front of running pods and returns the targets (see clients/common.py), the direct one first."""
    agents, standalone = [fleet.host(1, n) for n in (1, 2)], fleet.host(5, 1)
    triton_http = [pod["http"] for pod in tritons[:1]]
    launch(
        fleet,
        Directors(redirect={"location": "endpoint"}),
        Region("eu-west", agents, [*chats, reranker, *tritons]),
        Serve("serve", standalone, [f"http://{pod}" for pod in (chats[0]["openai"], reranker["openai"], *triton_http)]),
    )

    direct = {
        "path": "direct",
        "engine": engine,
        "key": fleet.key,
        # llama-server closes a connection after a stream without notice, which races with the next request.
        "headers": {"Connection": "close"},
        "model": MODEL,
        "url": f"http://{chats[0]['openai']}",
        "reranker": f"http://{reranker['openai']}",
        "triton_http": triton_http,
        "triton_grpc": [pod["grpc"] for pod in tritons[:1]],
        "pods": [f"http://{pod['openai']}" for pod in chats],
        "triton_pods": [f"http://{pod['http']}" for pod in tritons],
    }

    def through(path: str, hosts: list[str]) -> dict[str, Any]:
        url, addresses = http_url(hosts[0]), [f"{host}:{HTTP_PORT}" for host in hosts]
        return direct | {
            "path": path,
            "headers": {},
            "url": url,
            "reranker": url,
            "triton_http": addresses,
            "triton_grpc": addresses,
        }

    return [direct, through("gateway", agents), through("redirector", fleet.directors), through("serve", [standalone])]


def run_client(client: str, target: dict[str, Any], only: str) -> dict[str, Any]:
    """Runs a client's cases against a target and returns the normalized results by case."""
    try:
        output = subprocess.check_output(
            CLIENTS[client],
            input=json.dumps(target | {"only": only}).encode(),
            cwd=SUITES / "clients",
            env=os.environ
            | {"NODE_PATH": str(TOOLS / "node/node_modules"), "PYTHONWARNINGS": "ignore::DeprecationWarning"},
            timeout=CLIENT_SECONDS,
            preexec_fn=die_with_parent,
        )
    except (OSError, subprocess.SubprocessError) as error:
        raise Failure(f"{client}/{target['path']}: {error}") from error
    results = {result.pop("case"): normalize(result) for result in map(json.loads, output.splitlines())}
    return dict(join_deltas(results)) if target["engine"] == "vllm" else results


class Report:
    """Counts comparisons and collects the differences."""

    COLUMNS = ("compared", "equal", "explained", "unexplained")

    def __init__(self, explanations: list[Explanation]) -> None:
        self.explanations = explanations
        self.total: Counter[str] = Counter()
        self.explained: dict[Explanation, list[str]] = defaultdict(list)
        self.problems: list[str] = []
        self.print_row("client/path", {column: column for column in self.COLUMNS})

    def print_row(self, label: str, cells: dict[str, Any]) -> None:
        print(f"{label:<26}" + "".join(f"{cells[column]:>13}" for column in self.COLUMNS), flush=True)

    def add(self, label: str, baseline: dict[str, Any], results: dict[str, Any]) -> None:
        counts = Counter(compared=len(results))
        for case, result in results.items():
            name = f"{label}/{case}"
            if result == baseline[case]:
                counts["equal"] += 1
            elif explanation := next((e for e in self.explanations if e.covers(name, result)), None):
                counts["explained"] += 1
                self.explained[explanation].append(name)
            else:
                counts["unexplained"] += 1
                self.problems.append(f"UNEXPLAINED {name}\n{describe_difference(baseline[case], result)}")
        self.total += counts
        self.print_row(label, counts)

    def finish(self) -> None:
        self.print_row("total", self.total)
        for explanation, names in self.explained.items():
            print(f"\nExplained: {explanation.reason}", *names, sep="\n    ")
        for problem in self.problems:
            print(f"\n{problem}")
        if self.problems:
            raise Failure("see the problems above")
        if not self.total["compared"]:
            raise Failure("no case matches --cases")


def compare_paths(
    fleet: Fleet,
    targets: list[dict[str, Any]],
    clients: list[str],
    cases: str,
    explanations: list[Explanation],
    whole: bool,
) -> str:
    """Compares the first target with the others. If the run is whole, every explanation must be needed."""
    direct, *others = targets
    report = Report(explanations)
    for client in clients:
        baseline = run_client(client, direct, cases)
        for case, result in baseline.items():
            if not is_valid_baseline(case, result):
                report.problems.append(f"BROKEN CASE {client}/direct/{case}\n    {abbreviate(result)}")
        for target in others:
            if target["path"] != "serve" or client in SERVE_CLIENTS:
                report.add(f"{client}/{target['path']}", baseline, run_client(client, target, cases))
        fleet.check_running()
    if whole:
        report.problems += [f"UNUSED EXPLANATION {e.reason}" for e in explanations if e not in report.explained]
    report.finish()
    return f"{report.total['compared']} comparisons, 0 unexplained"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rhumb", type=Path, default=ROOT / "bin/rhumb", help="the binary to test")
    parser.add_argument("--client", action="append", choices=CLIENTS, help="run only this client; may be repeated")
    parser.add_argument("--cases", default="", metavar="TEXT", help="run only the cases whose names contain TEXT")
    args = parser.parse_args()

    began = time.monotonic()
    with open_fleet(args.rhumb, "suite") as fleet:
        print("Starting three llama-servers, two Tritons, two agents, a director and rhumb serve.\n", flush=True)
        whole = not args.client and not args.cases
        result = compare_paths(fleet, start(fleet), args.client or list(CLIENTS), args.cases, EXPLANATIONS, whole)
    print(f"\nPASS: {result}, {time.monotonic() - began:.0f} s")


if __name__ == "__main__":
    main()
