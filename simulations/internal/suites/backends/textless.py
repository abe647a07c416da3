"""Compares what clients get from servers whose models write no text: directly, behind NGINX and through Rhumb."""

import contextlib
import http.client
import json
import math
import subprocess
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, NamedTuple

from harness.fleet import HTTP_PORT, POD_PORT, Failure, Fleet, http_url
from harness.launch import Nginx, Serve, launch, running, wait_for_ready_rows
from harness.observe import sum_metric

TIMEOUT_SECONDS = 120
BURST = 200
TOLERANCE = 1e-3  # the other requests of a batch change a result's last digits
VOLATILE = ("id", "created")


class Call(NamedTuple):
    """A request. Without a body, it is a GET whose response only has to succeed."""

    path: str
    body: Any = None


class Servers:
    """Two servers with the same models, behind one NGINX. A subclass starts them, and has their clients' requests."""

    models: Sequence[str]
    health_path: str
    client: Sequence[str | Path]  # a command that takes an address, and prints its results as JSON
    check_text: str  # what rhumb check backends says of each model

    def __init__(self, fleet: Fleet) -> None:
        self.fleet = fleet
        self.hosts = [fleet.host(2, number) for number in (1, 2)]
        for number, host in enumerate(self.hosts):
            self.start_server(f"server-{number}", host)
        for host in self.hosts:
            fleet.wait_for(http_url(host, POD_PORT) + self.health_path, seconds=600)
        self.direct = f"{self.hosts[0]}:{POD_PORT}"
        urls = [http_url(host, POD_PORT) for host in self.hosts]
        nginx = Nginx("nginx", fleet.host(3, 1), urls, health_path=self.health_path, reuses_connections=False)
        launch(fleet, nginx)
        self.nginx = f"{nginx.host}:{HTTP_PORT}"
        self.serve = Serve("gateway", fleet.host(1, 1), urls)

    def start_server(self, name: str, host: str) -> None:
        raise NotImplementedError

    def calls(self) -> list[Call]:
        """Returns one request for each path that the server's clients use."""
        raise NotImplementedError

    def numbered(self, number: int) -> Call:
        """Returns a request whose result differs from that of any other number."""
        raise NotImplementedError

    @contextlib.contextmanager
    def gateway(self) -> Iterator[str]:
        """Runs a new rhumb serve that is given only the servers' URLs, and yields its address."""
        with running(self.fleet, self.serve):
            wait_for_ready_rows(self.fleet, self.serve.host, len(self.hosts) * len(self.models))
            yield f"{self.serve.host}:{HTTP_PORT}"
            if times := sum_metric(self.serve.admin, "rhumb_pool_failing_total"):
                raise Failure(f"a model was reported as failing, {times:.0f} times")


class Result(NamedTuple):
    status: int  # 0 without a response
    content: Any


def send(address: str, call: Call) -> Result:
    with contextlib.closing(http.client.HTTPConnection(address, timeout=TIMEOUT_SECONDS)) as connection:
        try:
            if call.body is None:
                connection.request("GET", call.path)
            else:
                connection.request("POST", call.path, json.dumps(call.body), {"Content-Type": "application/json"})
            response = connection.getresponse()
            text = response.read()
        except (OSError, http.client.HTTPException) as error:
            return Result(0, repr(error))
    if response.status != http.HTTPStatus.OK:
        return Result(response.status, text[:300])
    return Result(response.status, None if call.body is None else json.loads(text))


def is_alike(got: Any, want: Any) -> bool:
    if isinstance(got, dict) and isinstance(want, dict):
        return got.keys() == want.keys() and all(key in VOLATILE or is_alike(got[key], want[key]) for key in want)
    if isinstance(got, list) and isinstance(want, list):
        return len(got) == len(want) and all(map(is_alike, got, want))
    if isinstance(got, float) and isinstance(want, float):
        return math.isclose(got, want, abs_tol=TOLERANCE)
    return bool(got == want)


def compare(servers: Servers, calls: Sequence[Call], send_all: Callable[[str], list[Result]]) -> str:
    """Requires that each call that succeeds directly or behind NGINX has the same result through Rhumb."""
    direct, behind_nginx = send_all(servers.direct), send_all(servers.nginx)
    with servers.gateway() as address:
        through_rhumb = send_all(address)
    for call, got, *others in zip(calls, through_rhumb, direct, behind_nginx, strict=True):
        if not (served := [other for other in others if other.status == http.HTTPStatus.OK]):
            raise Failure(f"{call.path} fails without Rhumb, so it tests nothing: {others}")
        if got.status != http.HTTPStatus.OK or not is_alike(got.content, served[0].content):
            raise Failure(f"{call.path} got {got!s:.400} through Rhumb, and {served[0]!s:.400} without")
    counts = [sum(result.status == http.HTTPStatus.OK for result in side) for side in (direct, behind_nginx)]
    return f"{len(calls)} served; {counts[0]} directly and {counts[1]} behind NGINX"


def own_paths(servers: Servers) -> str:
    calls = servers.calls()
    return compare(servers, calls, lambda address: [send(address, call) for call in calls])


def burst(servers: Servers) -> str:
    calls = [servers.numbered(number) for number in range(BURST)]
    with ThreadPoolExecutor(BURST) as pool:
        return compare(servers, calls, lambda address: list(pool.map(lambda call: send(address, call), calls)))


def run_client(servers: Servers, address: str) -> Any:
    done = subprocess.run([*servers.client, address], capture_output=True, text=True)
    if done.returncode:
        raise Failure(f"the client of {address} failed: {done.stderr[-1000:]}")
    return json.loads(done.stdout)


def own_client(servers: Servers) -> str:
    want = run_client(servers, servers.direct)
    with servers.gateway() as address:
        got = run_client(servers, address)
    if differing := [name for name in want if not is_alike(got[name], want[name])]:
        raise Failure(f"{differing[0]} got {got[differing[0]]!s:.400}, and directly {want[differing[0]]!s:.400}")
    return ", ".join(want)


def check(servers: Servers) -> str:
    with servers.gateway():
        report = servers.serve.run(servers.fleet, "check", "backends")
    rows = [line for line in report.splitlines() if f"  {servers.check_text}  " in line]
    if len(rows) != len(servers.models):
        raise Failure(f"rhumb check backends prints: {report}")
    return f"{len(rows)} models: {servers.check_text}"


TEXTLESS = (own_paths, own_client, burst, check)
