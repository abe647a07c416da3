"""Starts Rhumb and other LLM routers with their default settings, in front of vLLM pods."""

from dataclasses import dataclass
from pathlib import Path

from harness.fleet import ADMIN_PORT, GOSSIP_PORT, HTTP_PORT, TOOLS, Fleet, http_url
from harness.observe import sum_metric, wait_until

METRICS_PORT = 29000

# This starts the router alone, which needs none of the libraries that its package declares for engines.
LAUNCHER = """\
import argparse
from {package}.router import Router
from {package}.router_args import RouterArgs
parser = argparse.ArgumentParser()
RouterArgs.add_cli_args(parser)
Router.from_args(RouterArgs.from_cli_args(parser.parse_args())).start()
"""


@dataclass(frozen=True)
class Site:
    """Where a router runs: the addresses of its gateways, and the URLs of its pods."""

    fleet: Fleet
    name: str
    hosts: list[str]
    pods: list[str]
    ranks: int = 1  # of each pod

    @property
    def urls(self) -> list[str]:
        return [http_url(host) for host in self.hosts]


def start_rhumb(site: Site, binary: Path) -> None:
    """Starts the agents of one region, which gossip with each other and have no director."""
    fleet = site.fleet
    fleet.keygen("region", site.name, f"--endpoint={site.urls[0]}={site.hosts[0]}")
    for number, host in enumerate(site.hosts, 1):
        name = f"{site.name}-gateway-{number}"
        agent = {
            "name": name,
            "region": site.name,
            "location": "aws/eu-west-1",
            "endpoints": [{"url": site.urls[0], "addresses": site.hosts[:1]}],
            "listen": [f"{host}:{HTTP_PORT}"],
            "backends": site.pods,
        }
        gossip = {
            "bind": f"{host}:{GOSSIP_PORT}",
            "seeds": [f"{peer}:{GOSSIP_PORT}" for peer in site.hosts if peer != host],
            "key_file": "gossip.key",
            "require_changes": False,
        }
        fleet.start_member("agent", name, host, site.name, binary=binary, agent=agent, gossip=gossip)
        fleet.wait_for(
            http_url(host, ADMIN_PORT) + "/api/v1/pods",
            lambda page: [pod["state"] for pod in page] == ["ready"] * len(site.pods),
        )
    wait_until(lambda: min(map(count_members, site.hosts)) == len(site.hosts), f"{site.name}'s agents had joined", 20)


def count_members(host: str) -> float:
    return sum_metric(http_url(host, ADMIN_PORT), r'rhumb_gossip_members\{.*state="alive"')


def start_cache_aware(site: Site, package: str) -> None:
    """Starts smg or vllm_router, which take nearly the same flags."""
    (host,) = site.hosts
    rank_flags = {"smg": ["--dp-aware"], "vllm_router": [f"--intra-node-data-parallel-size={site.ranks}"]}
    site.fleet.start(
        site.name,
        *(TOOLS / "routers/bin/python", "-I", "-c", LAUNCHER.format(package=package)),
        *("--policy", "cache_aware", "--log-level", "error"),
        *("--host", host, "--port", str(HTTP_PORT)),
        *("--prometheus-host", host, "--prometheus-port", str(METRICS_PORT)),
        *(rank_flags[package] if site.ranks > 1 else []),
        *("--worker-urls", *site.pods),
    )
    site.fleet.wait_for(
        http_url(host) + "/workers",
        lambda page: sum(worker["is_healthy"] for worker in page["workers"]) == len(site.pods) * site.ranks,
    )


def count_missing_tokens(site: Site) -> int:
    """Returns how many requests vllm-router has routed by load alone, because it did not get their tokens in time."""
    return int(sum_metric(http_url(site.hosts[0], METRICS_PORT), r'\w+\{.*outcome="missing_tokens"'))
