"""Starts the directors, gateways and rival proxies that a suite describes as data, in front of its pods.

    launch(fleet, Directors(1), Region("eu-west", [host], pods), Nginx("nginx", other_host, urls))

harness.joined builds a fleet with rhumb init and rhumb join instead.
"""

import contextlib
import json
import os
import shutil
import subprocess
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from pathlib import Path
from typing import Any, Protocol

from harness.fleet import ADMIN_PORT, DNS_PORT, GOSSIP_PORT, HTTP_PORT, TOOLS, TTL, ZONE, Failure, Fleet, http_url
from harness.observe import sum_metric, wait_until

Settings = Mapping[str, Any]

METRICS_PORT = 29000  # of rival routers
KEYS = {"mode": "keys", "keys_file": "keys.yaml", "pepper_file": "pepper"}  # accepts Fleet.key
TLS = {"cert_file": "tls.crt", "key_file": "tls.key"}  # from make_certificate

# This starts the router alone, which needs none of the libraries that its package declares for engines.
ROUTER_MAIN = """\
import argparse
from {package}.router import Router
from {package}.router_args import RouterArgs
parser = argparse.ArgumentParser()
RouterArgs.add_cli_args(parser)
Router.from_args(RouterArgs.from_cli_args(parser.parse_args())).start()
"""


class Part(Protocol):
    def start(self, fleet: Fleet) -> None:
        """Starts the part's processes, and waits for them if it can tell when they serve."""


def launch(fleet: Fleet, *parts: Part) -> None:
    """Starts the parts in order, and waits until they serve. Directors must come before their regions."""
    for part in parts:
        part.start(fleet)
    copies = Counter(model for part in parts if isinstance(part, Region) for model in part.models)
    for directors in (part for part in parts if isinstance(part, Directors)):
        for model, regions in copies.items():
            directors.wait_for_routes(fleet, model, regions)


@contextlib.contextmanager
def running(fleet: Fleet, *parts: Part) -> Iterator[None]:
    """Launches the parts for the duration of a with statement."""
    others = set(fleet.processes)
    try:
        try:
            launch(fleet, *parts)
        finally:
            own = fleet.processes.keys() - others
        yield
    finally:
        fleet.kill(*own)


def program(name: str) -> str:
    path = shutil.which(name, path=os.environ["PATH"] + ":/usr/sbin")
    if path is None:
        raise Failure(f"{name} is not installed")
    return path


def make_certificate(fleet: Fleet, *names: str) -> Path:
    """Writes the files of TLS for names such as IP:127.0.0.1, and returns the self-signed certificate."""
    request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test"
    request += f" -addext subjectAltName={','.join(names)} -keyout {TLS['key_file']} -out {TLS['cert_file']}"
    subprocess.run([program("openssl"), *request.split()], cwd=fleet.folder, check=True, capture_output=True)
    return fleet.folder / TLS["cert_file"]


def write_config(fleet: Fleet, name: str, host: str, /, **sections: Any) -> Path:
    path = fleet.folder / f"{name}.yaml"
    path.write_text(json.dumps({"admin": {"listen": f"{host}:{ADMIN_PORT}"}} | sections, indent=2))
    return path


def member_settings(fleet: Fleet, identity: str, host: str, seeds: Sequence[str]) -> dict[str, Any]:
    others = [f"{seed}:{GOSSIP_PORT}" for seed in seeds if seed != host]
    return {
        "gossip": {"bind": f"{host}:{GOSSIP_PORT}", "seeds": others, "key_file": "gossip.key"},
        "fleet": {"ca_file": "fleet.pem", "cert_file": f"{identity}.pem", "key_file": f"{identity}.key"},
    }


def wait_for_pods(fleet: Fleet, host: str, ready: Callable[[Any], bool]) -> None:
    """Waits until a gateway's list of pods, which has a row for each pod and model, satisfies ready."""
    fleet.wait_for(http_url(host, ADMIN_PORT) + "/api/v1/pods", ready)


def wait_for_ready_rows(fleet: Fleet, host: str, count: int) -> None:
    wait_for_pods(fleet, host, lambda rows: [row["state"] for row in rows] == ["ready"] * count)


def wait_for_backends(fleet: Fleet, host: str, count: int) -> None:
    """Waits until a gateway has so many pods, and all of their models are ready."""

    def ready(rows: Any) -> bool:
        return len({row["id"] for row in rows}) == count and all(row["state"] == "ready" for row in rows)

    wait_for_pods(fleet, host, ready)


def nearest_first(model: str, regions: Sequence[str]) -> dict[str, Any]:
    """Returns a zone's rules that ignore load: on one machine, a slow region has only met another process."""
    return {
        "names": [{"name": model, "model": model, "policy": "nearest"}],
        "policies": [{"name": "nearest", "kind": "geoproximity", "to": [{"region": region} for region in regions]}],
    }


@dataclass(frozen=True)
class Directors:
    """The processes ns1, ns2 and so on, in subnet 0. They place clients in Ireland."""

    count: int = 1
    zone: Settings = field(default_factory=dict)
    redirect: Settings = field(default_factory=dict)

    def hosts(self, fleet: Fleet) -> dict[str, str]:
        return {f"ns{n}": fleet.host(0, n) for n in range(1, self.count + 1)}

    def redirectors(self, fleet: Fleet) -> list[str]:
        scheme = "https" if "tls" in self.redirect else "http"
        return [f"{scheme}://{host}:{HTTP_PORT}" for host in self.hosts(fleet).values()]

    def start(self, fleet: Fleet) -> None:
        hosts = self.hosts(fleet)
        fleet.directors = list(hosts.values())
        zone = {"name": ZONE, "serial": 1, "ttl": f"{TTL}s", **self.zone}
        zone["ns"] = [{"name": name, "addresses": [host]} for name, host in hosts.items()]
        for name, host in hosts.items():
            if not (fleet.folder / f"{name}.pem").exists():
                fleet.keygen("director", name)
            director = {
                "dns": {"listen": [f"{host}:{DNS_PORT}"]},
                "redirect": {"listen": [f"{host}:{HTTP_PORT}"], **self.redirect},
                # Clients connect from 127.0.0.1.
                "geo": {"overrides": [{"cidr": "127.0.0.0/24", "country": "IE"}]},
                "state_file": f"{name}.state",
            }
            member = member_settings(fleet, name, host, fleet.directors)
            config = write_config(fleet, name, host, zone=zone, director=director, **member)
            fleet.start(name, fleet.rhumb, "director", "--config", config)

    def wait_for_routes(self, fleet: Fleet, model: str, regions: int) -> None:
        """Waits until every director offers the model in so many regions."""
        for url in self.redirectors(fleet):
            fleet.wait_for(
                f"{url}/v1/route?model={model}",
                lambda route: len({endpoint["region"] for endpoint in route["endpoints"]}) == regions,
            )


@dataclass(frozen=True)
class Region:
    """The processes NAME-agent-1, NAME-agent-2 and so on, one on each host. They join the directors, if any."""

    name: str
    hosts: Sequence[str]
    pods: Sequence[Settings]  # as in static discovery, each with its models
    _: KW_ONLY
    location: str = "aws/eu-west-1"
    settings: Settings = field(default_factory=dict)  # of the section agent
    discovers_models: bool = False  # the agents are not told the models
    log_level: str = "info"
    binary: Path | None = None

    @property
    def models(self) -> list[str]:
        return sorted({model for pod in self.pods for model in pod["models"]})

    def url(self, host: str) -> str:
        return f"{'https' if 'tls' in self.settings else 'http'}://{host}:{HTTP_PORT}"

    def start(self, fleet: Fleet) -> None:
        if not (fleet.folder / f"{self.name}.pem").exists():
            fleet.keygen("region", self.name, *(f"--endpoint={self.url(host)}={host}" for host in self.hosts))
        pods = [{**pod, "models": []} for pod in self.pods] if self.discovers_models else self.pods
        for number, host in enumerate(self.hosts, 1):
            name = f"{self.name}-agent-{number}"
            agent = {
                "name": name,
                "region": self.name,
                "location": self.location,
                "endpoints": [{"url": self.url(host), "addresses": [host]}],
                "listen": [f"{host}:{HTTP_PORT}"],
                "auth": KEYS,
                "models": [] if self.discovers_models else [{"name": model} for model in self.models],
                "discovery": [{"type": "static", "pods": pods}],
                **self.settings,
            }
            member = member_settings(fleet, self.name, host, fleet.directors)
            config = write_config(fleet, name, host, agent=agent, log={"level": self.log_level}, **member)
            fleet.start(name, self.binary or fleet.rhumb, "agent", "--config", config)
        for host in self.hosts:
            wait_for_ready_rows(fleet, host, sum(len(pod["models"]) for pod in self.pods))


@dataclass(frozen=True)
class PeerGateways:
    """Agents with default settings and one endpoint, which gossip with each other and have no director."""

    name: str
    hosts: Sequence[str]
    backends: Sequence[str]  # URLs
    binary: Path | None = None

    def start(self, fleet: Fleet) -> None:
        first = self.hosts[0]
        fleet.keygen("region", self.name, f"--endpoint={http_url(first)}={first}")
        for number, host in enumerate(self.hosts, 1):
            name = f"{self.name}-gateway-{number}"
            agent = {
                "name": name,
                "region": self.name,
                "location": "aws/eu-west-1",
                "endpoints": [{"url": http_url(first), "addresses": [first]}],
                "listen": [f"{host}:{HTTP_PORT}"],
                "backends": self.backends,
            }
            member = member_settings(fleet, self.name, host, self.hosts)
            member["gossip"]["require_changes"] = False
            config = write_config(fleet, name, host, agent=agent, **member)
            fleet.start(name, self.binary or fleet.rhumb, "agent", "--config", config)
            wait_for_backends(fleet, host, len(self.backends))
        wait_until(self.have_joined, f"{self.name}'s agents had joined", 20)

    def have_joined(self) -> bool:
        alive = r'rhumb_gossip_members\{.*state="alive"'
        return all(sum_metric(http_url(host, ADMIN_PORT), alive) == len(self.hosts) for host in self.hosts)


@dataclass(frozen=True)
class Proxy:
    """One process that serves clients."""

    name: str
    host: str

    @property
    def url(self) -> str:
        return http_url(self.host)


@dataclass(frozen=True)
class LoneGateway(Proxy):
    """A gateway that is in no fleet, and has a state directory of its own."""

    _: KW_ONLY
    settings: Settings = field(default_factory=dict)  # of the section agent
    binary: Path | None = None

    @property
    def admin_host(self) -> str:
        """The admin API needs TLS except on loopback. A host with another address has a namespace of its own."""
        return self.host if self.host.startswith("127.") else "127.0.0.1"

    @property
    def admin(self) -> str:
        return http_url(self.admin_host, ADMIN_PORT)

    def home(self, fleet: Fleet) -> Path:
        return fleet.folder / self.name

    def command(self, fleet: Fleet, *args: str) -> list[str]:
        """Returns a command of rhumb that finds this gateway and its state."""
        return ["env", f"RHUMB_HOME={self.home(fleet)}", str(self.binary or fleet.rhumb), *args]

    def run(self, fleet: Fleet, *args: str) -> str:
        """Runs a command of rhumb for this gateway, and returns its standard output."""
        done = subprocess.run(self.command(fleet, *args), capture_output=True, text=True, check=False)
        if done.returncode:
            raise Failure(f"rhumb {' '.join(args)} exited with {done.returncode}: {done.stdout}{done.stderr}")
        return done.stdout.strip()


@dataclass(frozen=True)
class Serve(LoneGateway):
    """rhumb serve. It has no file of settings unless it needs one."""

    backends: Sequence[str]  # URLs
    flags: Sequence[str] = ()
    reloads: bool = False  # the backends are in the file, so configure changes them while the gateway runs

    def configure(self, fleet: Fleet) -> list[str]:
        """Writes the file of settings, if any, and returns the command that starts the gateway."""
        command = self.command(fleet, "serve", f"--listen={self.host}:{HTTP_PORT}", *self.flags)
        if self.settings or self.reloads:
            agent = {"backends": self.backends, **self.settings}
            return [*command, f"--config={write_config(fleet, self.name, self.admin_host, agent=agent)}"]
        return [*command, f"--admin={self.admin_host}:{ADMIN_PORT}", *(f"--backend={url}" for url in self.backends)]

    def start(self, fleet: Fleet) -> None:
        fleet.start(self.name, *self.configure(fleet))
        wait_for_backends(fleet, self.admin_host, len(self.backends))


@dataclass(frozen=True)
class LoneAgent(LoneGateway):
    """rhumb agent without gossip."""

    pods: Sequence[Settings]  # as in static discovery
    counts: Callable[[Any], bool] = lambda _: True  # selects the rows of the list of pods that show a pod as ready

    def start(self, fleet: Fleet) -> None:
        agent = {"listen": [f"{self.host}:{HTTP_PORT}"], "discovery": [{"type": "static", "pods": self.pods}]}
        config = write_config(fleet, self.name, self.admin_host, agent={**agent, **self.settings})
        fleet.start(self.name, *self.command(fleet, "agent", "--config", str(config)))

        def ready(rows: Any) -> bool:
            return len({row["id"] for row in rows if row["state"] == "ready" and self.counts(row)}) == len(self.pods)

        wait_for_pods(fleet, self.admin_host, ready)


@dataclass(frozen=True)
class CacheAwareRouter(Proxy):
    """SMG or vllm-router, with default settings."""

    backends: Sequence[str]  # URLs
    package: str = "vllm_router"  # or smg, which takes nearly the same flags
    ranks: int = 1  # of each backend

    def start(self, fleet: Fleet) -> None:
        rank_flags = {"smg": ["--dp-aware"], "vllm_router": [f"--intra-node-data-parallel-size={self.ranks}"]}
        fleet.start(
            self.name,
            *(TOOLS / "routers/bin/python", "-I", "-c", ROUTER_MAIN.format(package=self.package)),
            *("--policy", "cache_aware", "--log-level", "error"),
            *("--host", self.host, "--port", str(HTTP_PORT)),
            *("--prometheus-host", self.host, "--prometheus-port", str(METRICS_PORT)),
            *(rank_flags[self.package] if self.ranks > 1 else []),
            *("--worker-urls", *self.backends),
        )
        fleet.wait_for(
            self.url + "/workers",
            lambda page: sum(worker["is_healthy"] for worker in page["workers"]) == len(self.backends) * self.ranks,
        )


def count_missing_tokens(host: str) -> int:
    """Returns how many requests vllm-router has routed by load alone, because it did not get their tokens in time."""
    return int(sum_metric(http_url(host, METRICS_PORT), r'\w+\{.*outcome="missing_tokens"'))


@dataclass(frozen=True)
class NginxConfig:
    """An NGINX with these directives in its http block. Relative paths are in the fleet's folder."""

    name: str
    http: str
    main: str = "daemon off; master_process off;"
    events: str = "worker_connections 8192;"

    def configure(self, fleet: Fleet) -> list[str]:
        """Writes the configuration, and returns the command that starts NGINX."""
        paths = " ".join(
            f"{use}_temp_path nginx-{use};" for use in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
        )
        config = fleet.folder / f"{self.name}.conf"
        # NGINX ignores the user unless root starts it.
        main = f"{self.main} user root; pid {self.name}.pid;"
        config.write_text(f"{main}\nevents {{ {self.events} }}\nhttp {{\n{paths}\n{self.http}\n}}\n")
        return [program("nginx"), "-e", "stderr", "-p", str(fleet.folder), "-c", str(config)]

    def start(self, fleet: Fleet) -> None:
        fleet.start(self.name, *self.configure(fleet))


@dataclass(frozen=True)
class Nginx(Proxy):
    """An NGINX that balances streams among backends."""

    backends: Sequence[str]  # URLs
    balance: str = "least_conn"
    health_path: str = "/health"
    # llama-server closes a connection after a stream without notice, which races with the next request.
    reuses_connections: bool = True

    def start(self, fleet: Fleet) -> None:
        servers = " ".join(f"server {url.removeprefix('http://')};" for url in self.backends)
        reuse = 'proxy_http_version 1.1; proxy_set_header Connection "";' if self.reuses_connections else ""
        http = f"""
            access_log off; client_body_buffer_size 2m; client_max_body_size 2m;
            upstream pods {{ {self.balance}; {servers} keepalive 256; }}
            server {{
                listen {self.host}:{HTTP_PORT};
                location / {{ proxy_pass http://pods; proxy_buffering off; proxy_read_timeout 600s; {reuse} }}
            }}"""
        NginxConfig(self.name, http).start(fleet)
        fleet.wait_for(self.url + self.health_path)
