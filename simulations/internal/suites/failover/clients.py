"""Runs the client programs.

A program reads one request per line, {"id", "url", "model", "tokens", "stream"}, and sends each at once. It prints
{"id", "event": "began"} at the first part of a stream, and {"id", "event": "ended", "error"} at the end.
"""

import json
import os
import re
import subprocess
import threading
import time
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path

from harness.fleet import ROOT, SUITES, TOOLS, TRITON, Failure, die_with_parent
from harness.machines import ZONE
from suites.failover.site import CHAT_MODEL, CLIENTS, MESSAGES_MODEL, RESOLVERS, Site

PYTHON_CLIENT, NODE_CLIENT = SUITES / "clients/timeouts_client.py", SUITES / "clients/timeouts_client.cjs"
GO_CLIENT = SUITES / "clients/openaigo/timeouts/main.go"


@dataclass(frozen=True)
class SDK:
    name: str
    command: tuple[str | Path, ...]
    model: str = CHAT_MODEL
    follows_redirects: bool = True
    retries: bool = True
    concurrent: bool = True  # otherwise it sends one request at a time, and does not stream
    # With the documented settings, a broken stream fails and a new request succeeds within this time.
    # An SDK without it has no documented settings.
    tuned_seconds: int | None = 20


def python(environment: Path, sdk: str) -> tuple[str | Path, ...]:
    return environment / "bin/python", PYTHON_CLIENT, sdk


SDKS = [
    SDK("openai 1.x", python(TOOLS / "openai1", "openai")),
    SDK("openai 3.x", python(TOOLS / "latest", "openai")),
    SDK("openai 3.x async", python(TOOLS / "latest", "openai-async"), tuned_seconds=None),
    SDK("anthropic", python(TOOLS / "latest", "anthropic"), MESSAGES_MODEL),
    SDK("openai on Node 20", (TOOLS / "node-20/bin/node", NODE_CLIENT)),
    SDK("openai on Node 26", (TOOLS / "node-26/bin/node", NODE_CLIENT)),
    SDK("openai-go", (TOOLS / "openai-go/bin/timeouts",), follows_redirects=False),
    SDK("tritonclient gRPC", python(TRITON / "venv", "triton-grpc"), follows_redirects=False, retries=False),
    SDK(
        "tritonclient HTTP",
        python(TRITON / "venv", "triton-http"),
        follows_redirects=False,
        retries=False,
        concurrent=False,
        tuned_seconds=45,
    ),
]


@dataclass
class Request:
    """The times are those of time.monotonic, or 0 until the event."""

    sent: float = field(default_factory=time.monotonic)
    began: float = 0
    ended: float = 0
    error: str = ""

    @property
    def served(self) -> bool:
        return bool(self.ended and not self.error)

    @property
    def problem(self) -> str:
        return self.error if self.ended else "it hangs"


class Client:
    """A running client program."""

    def __init__(self, site: Site, sdk: SDK, resolver: str, tuned: bool = False) -> None:
        self.sdk, self.tuned = sdk, tuned
        self.name = f"{sdk.name}, {'tuned' if tuned else 'default'}, {resolver}"
        self.requests: list[Request] = []
        enter = (site.fleet.rhumb, "wan", "exec", "--resolver", RESOLVERS[resolver], CLIENTS, "--")
        authority = str(site.keys / "tls-ca.crt")
        environment = {"PATH": os.environ["PATH"], "NODE_PATH": str(TOOLS / "node-undici/node_modules")}
        with (site.fleet.folder / f"{self.name}.log").open("ab") as log:
            site.fleet.processes[self.name] = self.process = subprocess.Popen(
                [*enter, *sdk.command, "tuned" if tuned else "default", (site.keys / "api.token").read_text().strip()],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                env=environment | {"SSL_CERT_FILE": authority, "NODE_EXTRA_CA_CERTS": authority},
                process_group=0,
                preexec_fn=die_with_parent,
            )
        threading.Thread(target=self.read_events, daemon=True).start()

    def read_events(self) -> None:
        for event in map(json.loads, self.process.stdout or ()):
            request, now = self.requests[event["id"]], time.monotonic()
            request.began = request.began or now
            if event["event"] == "ended":
                request.error = re.sub(r"\?rhumb_ticket=[\w-]+", "", event["error"])
                request.ended = now

    def send(self, tokens: int = 1, stream: bool = False, host: str = "") -> Request:
        line = {"url": f"https://{host or self.sdk.model}.{ZONE}", "model": self.sdk.model, "id": len(self.requests)}
        self.requests.append(Request())
        assert self.process.stdin
        self.process.stdin.write(json.dumps(line | {"tokens": tokens, "stream": stream}).encode() + b"\n")
        self.process.stdin.flush()
        return self.requests[-1]


def wait(requests: Iterable[Request], seconds: float = 300) -> None:
    """Returns when all requests have ended, or the time is up."""
    deadline = time.monotonic() + seconds
    for request in requests:
        while not request.ended and time.monotonic() < deadline:
            time.sleep(0.005)


def serve_all(clients: Iterable[Client], tokens: int = 1, stream: bool = False) -> list[Request]:
    """Sends a request from each client at once, and fails unless all are served."""
    sent = [(client, client.send(tokens, stream)) for client in clients]
    wait(request for _, request in sent)
    for client, request in sent:
        if not request.served:
            raise Failure(f"{client.name}: without a fault, a request for {tokens} tokens failed: {request.problem}")
    return [request for _, request in sent]


def check_docs() -> None:
    """Fails unless each line of the documented settings is a line of a client program."""
    section = (ROOT / "docs/clients.md").read_text().partition("\n## Timeouts and retries\n")[2].partition("\n## ")[0]
    sources = (PYTHON_CLIENT, NODE_CLIENT, GO_CLIENT)
    tested = {line.strip() for source in sources for line in source.read_text().splitlines()}
    blocks = re.findall(r"```\w+\n(.*?)```", section, re.DOTALL)
    if not blocks:
        raise Failure("docs/clients.md has no settings")
    if untested := [line for block in blocks for line in block.splitlines() if line.strip() not in tested]:
        raise Failure(f"docs/clients.md has settings that no client program has: {untested}")
