"""Two regions with verified TLS, two directors and rhumb connect, and the ways to lose the nearer region."""

import contextlib
import json
import os
import ssl
import subprocess
import time
import urllib.request
from dataclasses import dataclass, field
from typing import Any

from harness.fleet import ADMIN_PORT, GRPC_PORT, HTTP_PORT, POD_PORT, STARTUP_SECONDS, ZONE, Failure, Fleet, http_url
from suites.connect.blackhole import drop_packets
from suites.connect.tap import Tap

MODEL = "smol"
HOME = "eu-west"  # the client's nearest region
REGIONS = {HOME: "aws/eu-west-1", "us-east": "aws/us-east-1"}
STREAMS = 20
PODS = 2  # per region
SLOTS = STREAMS // PODS
OPENAI_PORT = 9000
# llama-server's defaults. A resume sends its prompt several times, and another request can take its slot in between.
PROMPT_CACHE = ("--cache-prompt", "--cache-ram", "8192")
TLS = {"cert_file": "tls.crt", "key_file": "tls.key"}
# All pods share this machine, so a region that seems slow or full has only met another process.
BY_DISTANCE = {
    "names": [{"name": MODEL, "model": MODEL, "policy": "nearest"}],
    "policies": [{"name": "nearest", "kind": "geoproximity", "to": [{"region": region} for region in REGIONS]}],
}


@dataclass
class Site:
    fleet: Fleet
    address: str  # of rhumb connect
    taps: dict[str, list[Tap]] = field(default_factory=dict)  # by region, for a real engine

    def environment(self) -> dict[str, str]:
        """Returns the variables that point the SDKs at rhumb connect."""
        url, key = f"http://{self.address}", self.fleet.key
        return {
            "OPENAI_BASE_URL": url + "/v1",
            "OPENAI_API_KEY": key,
            "ANTHROPIC_BASE_URL": url,
            "ANTHROPIC_API_KEY": key,
            "TRITON_URL": self.address,
        }

    def home_pods(self) -> list[str]:
        return [name for name in self.fleet.processes if name.startswith(f"{HOME}-pod")]

    def kill_home(self) -> None:
        self.fleet.kill(f"{HOME}-agent-1", *self.home_pods())

    def drop_home(self) -> None:
        drop_packets(self.fleet.processes[f"{HOME}-agent-1"].pid)
        self.fleet.kill(*self.home_pods())  # they would take processor time from the other region

    def kill_directors(self) -> None:
        self.fleet.kill("ns1", "ns2")

    def drain_home(self) -> None:
        self.fleet.keygen("operator", "operator")
        admin = f"{self.fleet.directors[0]}:{ADMIN_PORT}"
        flags = ["--by", "3s", "--force", "--reason", "test", "--as", "operator", "--admin", admin]
        if subprocess.run([self.fleet.rhumb, "drain", HOME, *flags], cwd=self.fleet.folder).returncode != 0:
            raise Failure("rhumb drain failed")
        self.fleet.kill(*self.home_pods())
        if "stream resumed" not in (self.fleet.folder / f"{HOME}-agent-1.log").read_text():
            raise Failure("the streams ended before the deadline, so none was moved")


def make_certificate(fleet: Fleet) -> None:
    addresses = [fleet.host(0, 1), *(fleet.host(subnet, 1) for subnet in (1, 2))]
    names = ",".join([f"DNS:*.route.{ZONE}", *(f"IP:{address}" for address in addresses)])
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test -keyout tls.key"
    command += f" -out tls.crt -addext subjectAltName={names}"
    subprocess.run(command.split(), cwd=fleet.folder, check=True, capture_output=True)
    os.environ["SSL_CERT_FILE"] = str(fleet.folder / "tls.crt")


def start_pod(site: Site, region: str, subnet: int, number: int, real: bool, token_gap: str) -> dict[str, Any]:
    fleet, name, host = site.fleet, f"{region}-pod-{number}", site.fleet.host(subnet, 10 + number)
    if real:
        flags = ("--parallel", str(SLOTS), "--ctx-size", str(256 * SLOTS), "--threads-http", "64", *PROMPT_CACHE)
        # The model's own template adds a system message, which would more than double the prefill on a small processor.
        pod = fleet.start_llama(name, host, MODEL, *flags, "--chat-template", "chatml")
        tap_host = fleet.host(subnet, 20 + number)
        tap = fleet.cleanups.enter_context(Tap((tap_host, POD_PORT), (host, POD_PORT)))
        fleet.cleanups.callback(tap.shutdown)
        site.taps.setdefault(region, []).append(tap)
        return pod | {"openai": f"{tap_host}:{POD_PORT}"}
    ports = {"http": f"{host}:{POD_PORT}", "grpc": f"{host}:{GRPC_PORT}", "openai": f"{host}:{OPENAI_PORT}"}
    fleet.start(
        name,
        *(fleet.rhumb, "pod", "--model", MODEL, "--slots", str(SLOTS), "--inter-token", token_gap, "--prefill", "0s"),
        *("--listen", ports["http"], "--grpc", ports["grpc"], "--openai", ports["openai"], "--metrics-listen", ""),
    )
    return {"name": name, "models": [MODEL], **ports}


def wait_for_route(url: str) -> None:
    """Waits until the route has all regions, ready and in their order."""
    want = [(region, "ready") for region in REGIONS]
    deadline = time.monotonic() + STARTUP_SECONDS
    while time.monotonic() < deadline:
        with contextlib.suppress(OSError), urllib.request.urlopen(url, context=ssl.create_default_context()) as route:
            if [(e["region"], e["state"]) for e in json.load(route)["endpoints"]] == want:
                return
        time.sleep(0.2)
    raise Failure(f"{url} did not list {want}")


def start_site(fleet: Fleet, real: bool, token_gap: str = "200ms", home_pods: int = PODS) -> Site:
    site = Site(fleet, f"{fleet.host(9, 1)}:{HTTP_PORT}")
    os.environ["GODEBUG"] = "multipathtcp=0"  # for drop_packets
    make_certificate(fleet)
    fleet.start_directors(2, BY_DISTANCE, port=HTTP_PORT, tls=TLS)
    for subnet, (region, location) in enumerate(REGIONS.items(), 1):
        host = fleet.host(subnet, 1)
        url = f"https://{host}:{HTTP_PORT}"
        fleet.keygen("region", region, f"--endpoint={url}={host}")
        count = home_pods if region == HOME else PODS
        pods = [start_pod(site, region, subnet, number, real, token_gap) for number in range(count)]
        model = {"name": MODEL} | ({} if real else {"profile": "vllm", "slots": SLOTS})
        endpoints = [{"url": url, "addresses": [host]}]
        fleet.start_region(region, location, [host], pods, endpoints=endpoints, tls=TLS, models=[model])
        fleet.wait_for(http_url(host, ADMIN_PORT) + "/api/v1/pods", lambda page: all(p.get("config") for p in page))
    redirector = f"https://{fleet.directors[0]}:{HTTP_PORT}"
    wait_for_route(f"{redirector}/v1/route?model={MODEL}")
    fleet.start("connect", fleet.rhumb, "connect", redirector, "--listen", site.address)
    fleet.wait_for(f"http://{site.address}/v2/health/ready")
    return site
