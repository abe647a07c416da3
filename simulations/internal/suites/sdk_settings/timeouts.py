"""Tests the SDK settings of docs/clients.md, beside the SDKs' defaults, while regions are killed and silenced.

A client program reads one request per line, {"id", "url", "model", "tokens", "stream"}, and sends each at once. It
prints {"id", "event": "began"} at the first part of a stream, and {"id", "event": "ended", "error"} at the end.
"""

import argparse
import ctypes
import json
import os
import re
import subprocess
import threading
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from harness import resolver
from harness.fleet import (
    GRPC_PORT,
    POD_PORT,
    ROOT,
    SUITES,
    TOOLS,
    TRITON,
    ZONE,
    Failure,
    Fleet,
    die_with_parent,
    http_url,
    open_fleet,
)
from suites.sdk_settings.messages_pod import MessagesPod

# Nearest to the clients first.
REGIONS = {"eu-west": "aws/eu-west-1", "us-east": "aws/us-east-1", "ap-northeast": "aws/ap-northeast-1"}
MODELS = ("llama", "scribe", "echo")  # for chats and gRPC streams, for messages, and for Triton's infer
OPENAI_PORT = 9000
TOKEN_SECONDS = 0.2
SLOW_SECONDS = 20  # a healthy response that takes this long must not be mistaken for a lost region
WATCH_SECONDS = 60
GRPC_RESOLVE_SECONDS = 35  # by default, gRPC looks a name up at most every 30 s
CLONE_NEWNS, CLONE_NEWNET = 0x20000, 0x40000000
PYTHON_CLIENT = SUITES / "clients/timeouts_client.py"
SOURCES = (PYTHON_CLIENT, SUITES / "clients/timeouts_client.cjs", SUITES / "clients/openaigo/timeouts/main.go")


@dataclass
class SDK:
    name: str
    command: list[str | Path]
    follows_redirects: bool
    # With the documented settings, a broken stream fails and a new request succeeds within this time.
    limit_seconds: int = 20
    model: str = "llama"
    streams: bool = True


SDKS = [
    SDK("openai 1.x", [TOOLS / "openai1/bin/python", PYTHON_CLIENT, "openai"], True),
    SDK("openai 3.x", [TOOLS / "latest/bin/python", PYTHON_CLIENT, "openai"], True),
    SDK("anthropic", [TOOLS / "latest/bin/python", PYTHON_CLIENT, "anthropic"], True, model="scribe"),
    SDK("openai for Node", ["node", SOURCES[1]], True),
    SDK("openai-go", [TOOLS / "openai-go/bin/timeouts"], False),
    SDK("tritonclient gRPC", [TRITON / "venv/bin/python", PYTHON_CLIENT, "triton-grpc"], False),
    SDK("tritonclient HTTP", [TRITON / "venv/bin/python", PYTHON_CLIENT, "triton-http"], False, 45, "echo", False),
]


@dataclass
class Request:
    sent: float = field(default_factory=time.monotonic)
    began: threading.Event = field(default_factory=threading.Event)
    ended: threading.Event = field(default_factory=threading.Event)
    ended_at: float = 0
    error: str = ""

    def describe(self, since: float) -> str:
        if not self.ended.is_set():
            return f"hangs > {WATCH_SECONDS} s"
        return f"{'error' if self.error else 'served'} {self.ended_at - since:.1f} s"


class Client:
    """A running client program."""

    def __init__(self, sdk: SDK, tuned: bool, key: str) -> None:
        self.sdk = sdk
        self.tuned = tuned
        self.name = f"{sdk.name}, {'tuned' if tuned else 'default'}"
        self.requests: list[Request] = []
        self.process = subprocess.Popen(
            [*sdk.command, "tuned" if tuned else "default", key],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            env=os.environ | {"NODE_PATH": str(TOOLS / "node-undici/node_modules")},
            preexec_fn=die_with_parent,
        )
        threading.Thread(target=self.read_events, daemon=True).start()

    def read_events(self) -> None:
        for event in map(json.loads, self.process.stdout or ()):
            request = self.requests[event["id"]]
            request.began.set()
            if event["event"] == "ended":
                request.ended_at, request.error = time.monotonic(), event["error"]
                request.ended.set()

    def send(self, seconds: float = 0, stream: bool = False, host: str = "") -> Request:
        """Starts a request whose response takes the given time."""
        return self.send_to(http_url(f"{host or self.sdk.model}.{ZONE}"), seconds, stream)

    def send_to(self, url: str, seconds: float = 0, stream: bool = False) -> Request:
        tokens = max(1, int(seconds / TOKEN_SECONDS))
        line = {"id": len(self.requests), "url": url, "model": self.sdk.model, "tokens": tokens, "stream": stream}
        self.requests.append(Request())
        assert self.process.stdin
        self.process.stdin.write(json.dumps(line).encode() + b"\n")
        self.process.stdin.flush()
        return self.requests[-1]


def wait(events: Iterable[threading.Event]) -> None:
    deadline = time.monotonic() + WATCH_SECONDS
    for event in events:
        event.wait(max(0, deadline - time.monotonic()))


def send_all(clients: list[Client], seconds: float = 0) -> None:
    """Sends a request from each client, and fails unless all are served."""
    requests = {client: client.send(seconds) for client in clients}
    wait(request.ended for request in requests.values())
    for client, request in requests.items():
        if request.error or not request.ended.is_set():
            raise Failure(f"{client.name}: a response of {seconds} s: {request.describe(request.sent)} {request.error}")


def check_docs() -> None:
    """Fails unless each line of the documented settings is a line of a client program."""
    section = (ROOT / "docs/clients.md").read_text().partition("\n## Timeouts and retries\n")[2].partition("\n## ")[0]
    tested = {line.strip() for source in SOURCES for line in source.read_text().splitlines()}
    blocks = re.findall(r"```\w+\n(.*?)```", section, re.DOTALL)
    if not blocks:
        raise Failure("docs/clients.md has no settings")
    if untested := [line for block in blocks for line in block.splitlines() if line.strip() not in tested]:
        raise Failure(f"docs/clients.md has settings that no client program has: {untested}")


def without_tickets(text: str) -> str:
    return re.sub(r"\?rhumb_ticket=[\w-]+", "", text)


def check_redirects(clients: list[Client]) -> None:
    requests = {
        client: client.send(host="route") for client in clients if not client.tuned or client.sdk.follows_redirects
    }
    wait(request.ended for request in requests.values())
    for client, request in requests.items():
        if (request.ended.is_set() and not request.error) != client.sdk.follows_redirects:
            raise Failure(
                f"{client.name}: docs/clients.md is wrong about redirects: {request.error or 'it follows them'}"
            )
        if request.error:
            print(f"{client.sdk.name} does not follow redirects: {without_tickets(request.error)}")


def watch_fault(title: str, clients: list[Client], cache: resolver.Server, inject: Callable[[], None]) -> list[str]:
    """Injects a fault under one stream per client, sends a new request from each, and returns the problems."""
    streams = {client: client.send(10 * WATCH_SECONDS, stream=True) for client in clients if client.sdk.streams}
    wait(stream.began for stream in streams.values())
    send_all(clients)  # leaves an idle connection to the region
    if broken := [f"{client.name}: {stream.error}" for client, stream in streams.items() if stream.ended.is_set()]:
        raise Failure(f"streams ended before the fault: {broken}")
    # In the worst case, the whole TTL of an answer remains.
    if len(addresses := cache.refresh(f"{model}.{ZONE}" for model in MODELS)) > 1:
        raise Failure(f"clients are sent to several regions before the fault: {addresses}")
    began = time.monotonic()
    inject()
    requests = {client: client.send() for client in clients}
    wait(request.ended for request in (*streams.values(), *requests.values()))

    print(f"\n{title:<30}{'running stream':<18}new request")
    problems = []
    for client, request in requests.items():
        stream = streams.get(client)
        print(f"{client.name:<30}{stream.describe(began) if stream else '-':<18}{request.describe(began)}", flush=True)
        if stream and stream.ended.is_set() and not stream.error:
            problems.append(f"{title}: {client.name}: a broken stream looked complete")
        if client.tuned and request.error:
            problems.append(f"{title}: {client.name}: {request.error}")
        limit = client.sdk.limit_seconds
        if client.tuned and not all(r.ended.is_set() and r.ended_at < began + limit for r in (request, stream) if r):
            problems.append(f"{title}: {client.name} took more than {limit} s")
    return problems


def start(fleet: Fleet) -> dict[str, str]:
    """Starts three regions in front of the same simulated pods, and returns their agents' addresses."""
    host = fleet.host(2, 1)
    fleet.start(
        "pod",
        *(fleet.rhumb, "pod", "--model=llama", "--slots=64", "--batch-penalty=0", "--metrics-listen="),
        *(f"--listen={host}:{POD_PORT}", f"--grpc={host}:{GRPC_PORT}", f"--openai={host}:{OPENAI_PORT}"),
        f"--inter-token={TOKEN_SECONDS}s",
    )
    MessagesPod((fleet.host(2, 2), POD_PORT), "scribe", TOKEN_SECONDS)
    addresses = {"http": f"{host}:{POD_PORT}", "grpc": f"{host}:{GRPC_PORT}", "openai": f"{host}:{OPENAI_PORT}"}
    pods = [
        {"name": "pod", "models": ["llama"]} | addresses,
        {"name": "messages", "models": ["scribe"], "openai": f"{fleet.host(2, 2)}:{POD_PORT}"},
        fleet.start_triton("triton", fleet.host(2, 3), ["echo"]),
    ]
    fleet.start_directors(1, nearest_zone(REGIONS, MODELS), location="endpoint")
    return start_regions(fleet, REGIONS, MODELS, pods, learn_slots=False)


def nearest_zone(regions: Iterable[str], models: Iterable[str]) -> dict[str, Any]:
    """Routes by distance alone. All regions share this machine, so one that seems slow has only met another process."""
    return {
        "names": [{"name": model, "model": model, "policy": "nearest"} for model in models],
        "policies": [{"name": "nearest", "kind": "geoproximity", "to": [{"region": region} for region in regions]}],
    }


def start_regions(
    fleet: Fleet, locations: dict[str, str], models: Sequence[str], pods: list[dict[str, Any]], **settings: Any
) -> dict[str, str]:
    """Starts regions in front of the same pods, and returns their agents' addresses once all are routed to."""
    agents = {region: fleet.host(1, n) for n, region in enumerate(locations, 1)}
    configured = [{"name": model, "slots": 64} for model in models]
    for region, agent in agents.items():
        fleet.start_region(region, locations[region], [agent], pods, models=configured, **settings)
    for model in models:
        fleet.wait_for_routes(model, regions=len(locations))
    return agents


def enter_namespaces() -> None:
    """Gives this process its own network and mounts, so that it can change the firewall and the resolver."""
    if ctypes.CDLL(None).unshare(CLONE_NEWNET | CLONE_NEWNS) != 0:
        raise SystemExit("cannot create network and mount namespaces: run this test as root")
    subprocess.check_call(["mount", "--make-rprivate", "/"])
    subprocess.check_call(["ip", "link", "set", "lo", "up"])


def use_resolver(fleet: Fleet) -> resolver.Server:
    """Makes all programs in this mount namespace use a caching resolver in front of the directors."""
    address, config = fleet.host(3, 1), fleet.folder / "resolv.conf"
    config.write_text(f"nameserver {address}\n")
    subprocess.check_call(["mount", "--bind", config, "/etc/resolv.conf"])
    fleet.cleanups.callback(subprocess.check_call, ["umount", "/etc/resolv.conf"])
    return resolver.Server(address, fleet.directors)


def drop_packets(address: str) -> None:
    chain = f"type filter hook input priority 0; ip saddr {address} drop; ip daddr {address} drop;"
    subprocess.run(["nft", "-f", "-"], input=f"table ip fault {{ chain input {{ {chain} }}; }}", text=True, check=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rhumb", type=Path, default=ROOT / "bin/rhumb", help="the binary to test")
    parser.add_argument("--sdk", action="append", choices=[sdk.name for sdk in SDKS], help="may be repeated")
    args = parser.parse_args()
    enter_namespaces()

    with open_fleet(args.rhumb, "timeouts") as fleet:
        check_docs()
        agents, cache = start(fleet), use_resolver(fleet)
        sdks = [sdk for sdk in SDKS if not args.sdk or sdk.name in args.sdk]
        clients = [Client(sdk, tuned, fleet.key) for sdk in sdks for tuned in (False, True)]
        send_all(clients)
        check_redirects(clients)
        send_all(clients, SLOW_SECONDS)

        def silence() -> None:
            drop_packets(agents["us-east"])
            fleet.kill("us-east-agent-1")

        problems = watch_fault("The region is killed", clients, cache, lambda: fleet.kill("eu-west-agent-1"))
        time.sleep(GRPC_RESOLVE_SECONDS)
        problems += watch_fault("Its packets are dropped", clients, cache, silence)
        if problems:
            raise Failure("\n".join(problems))
    print("\nPASS")


if __name__ == "__main__":
    main()
