"""Two regions with verified TLS, two directors and rhumb connect, and the ways to lose the nearer region."""

import os
import subprocess
from dataclasses import dataclass, field
from typing import Any

from harness.fleet import ADMIN_PORT, HTTP_PORT, POD_PORT, ZONE, Failure, Fleet
from harness.launch import TLS, Directors, Region, launch, make_certificate, nearest_first, wait_for_pods
from suites.connect.blackhole import drop_packets
from suites.connect.tap import Tap

MODEL = "smol"
HOME = "eu-west"  # the client's nearest region
REGIONS = {HOME: "aws/eu-west-1", "us-east": "aws/us-east-1"}
STREAMS = 20
PODS = 2  # per region
SLOTS = STREAMS // PODS
# llama-server's defaults. A resume sends its prompt several times, and another request can take its slot in between.
PROMPT_CACHE = ("--cache-prompt", "--cache-ram", "8192")
DIRECTORS = Directors(2, nearest_first(MODEL, list(REGIONS)), {"port": HTTP_PORT, "tls": TLS})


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
    return fleet.start_simulated(name, host, MODEL, f"--slots={SLOTS}", f"--inter-token={token_gap}", "--prefill=0s")


def is_in_order(route: Any) -> bool:
    """Reports whether a route has all regions, ready and in their order."""
    return [(found["region"], found["state"]) for found in route["endpoints"]] == [(name, "ready") for name in REGIONS]


def start_site(fleet: Fleet, real: bool, token_gap: str = "200ms", home_pods: int = PODS) -> Site:
    site = Site(fleet, f"{fleet.host(9, 1)}:{HTTP_PORT}")
    os.environ["GODEBUG"] = "multipathtcp=0"  # for drop_packets
    settings = {"tls": TLS, "models": [{"name": MODEL} | ({} if real else {"profile": "vllm", "slots": SLOTS})]}
    regions = []
    for subnet, (region, location) in enumerate(REGIONS.items(), 1):
        count = home_pods if region == HOME else PODS
        pods = [start_pod(site, region, subnet, number, real, token_gap) for number in range(count)]
        regions.append(Region(region, [fleet.host(subnet, 1)], pods, location=location, settings=settings))
    gateways = [region.hosts[0] for region in regions]
    addresses = (f"IP:{host}" for host in (*DIRECTORS.hosts(fleet).values(), *gateways))
    os.environ["SSL_CERT_FILE"] = str(make_certificate(fleet, f"DNS:*.route.{ZONE}", *addresses))
    launch(fleet, DIRECTORS, *regions)
    for host in gateways:
        wait_for_pods(fleet, host, lambda rows: all(row.get("config") for row in rows))
    redirector = DIRECTORS.redirectors(fleet)[0]
    fleet.wait_for(f"{redirector}/v1/route?model={MODEL}", is_in_order)
    fleet.start("connect", fleet.rhumb, "connect", redirector, "--listen", site.address)
    fleet.wait_for(f"http://{site.address}/v2/health/ready")
    return site
