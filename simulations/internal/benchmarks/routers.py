"""Starts the routers that the routing benchmark compares, each in front of the same pods."""

import os
import shutil
import urllib.request
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from benchmarks.chats import OWN_PREFIX_SHARE
from harness.fleet import HTTP_PORT, TOOLS, Failure, Fleet, http_url

METRICS_PORT = 29000

HAPROXY_CONFIG = """\
defaults
  mode http
  timeout connect 5s
  timeout client 120s
  timeout server 120s
  option http-no-delay
listen pods
  bind {host}:{port}
  balance leastconn
"""


@dataclass(frozen=True)
class Site:
    """Where a router runs: its fleet, its address and its pods. peer_flags go to sglang-router and vllm-router."""

    fleet: Fleet
    host: str
    pods: list[dict[str, Any]]
    peer_flags: Sequence[str]


def start_rhumb(balance: str, site: Site) -> None:
    site.fleet.start_region("bench", "aws/eu-west-1", [site.host], site.pods, balance=balance)
    # An agent that requires keys accepts no connection until it has waited for a director's changes.
    site.fleet.wait_for(http_url(site.host) + "/v2/health/live")


def start_haproxy(site: Site) -> None:
    program = shutil.which("haproxy", path=os.environ["PATH"] + ":/usr/sbin")
    if program is None:
        raise Failure("haproxy is not installed: install it, or leave it out of --routers")
    config = HAPROXY_CONFIG.format(host=site.host, port=HTTP_PORT)
    config += "".join(f"  server {pod['name']} {pod['openai']}\n" for pod in site.pods)
    (site.fleet.folder / "haproxy.cfg").write_text(config)
    site.fleet.start("haproxy", program, "-db", "-f", "haproxy.cfg")
    site.fleet.wait_for(http_url(site.host) + "/health")


def start_cache_aware_peer(package: str, site: Site) -> None:
    """Starts sglang-router or vllm-router, which take the same flags."""
    site.fleet.start(
        package,
        *(TOOLS / "routers/bin/python", "-I", "-m", f"{package}.launch_router"),
        *("--host", site.host, "--port", str(HTTP_PORT), "--log-level", "error"),
        *("--prometheus-host", site.host, "--prometheus-port", str(METRICS_PORT)),
        *("--worker-urls", *(f"http://{pod['openai']}" for pod in site.pods)),
        # At the default threshold, 0.3, the system prompt alone is a match and all conversations go to one pod.
        *("--policy", "cache_aware", "--cache-threshold", str(OWN_PREFIX_SHARE), *site.peer_flags),
    )
    site.fleet.wait_for(
        http_url(site.host) + "/workers",
        lambda page: sum(worker["is_healthy"] for worker in page["workers"]) == len(site.pods),
    )


def check_vllm_router_saw_tokens(site: Site) -> None:
    """Fails if vllm-router could not get a prompt's tokens, in which case it silently routes by load alone."""
    with urllib.request.urlopen(http_url(site.host, METRICS_PORT) + "/metrics", timeout=10) as response:
        if b'outcome="missing_tokens"' in response.read():
            raise Failure("vllm-router routed requests without their tokens, so the comparison would be unfair")


@dataclass(frozen=True)
class Router:
    start: Callable[[Site], None]
    peer: bool
    # vllm-router matches tokens, not text. It gets them from vLLM's tokenizer routes, which llama-server lacks,
    # or from the request itself.
    needs_token_ids: bool = False
    # check runs after the load, while the router is still up.
    check: Callable[[Site], None] = lambda _: None


ROUTERS = {
    "rhumb-cache-aware": Router(partial(start_rhumb, "cache-aware"), peer=False),
    "sglang-router": Router(partial(start_cache_aware_peer, "sglang_router"), peer=True),
    "rhumb-least-connections": Router(partial(start_rhumb, "least-connections"), peer=False),
    "vllm-router": Router(
        partial(start_cache_aware_peer, "vllm_router"),
        peer=True,
        needs_token_ids=True,
        check=check_vllm_router_saw_tokens,
    ),
    "rhumb-cache-aware-tokens": Router(partial(start_rhumb, "cache-aware"), peer=False, needs_token_ids=True),
    "haproxy": Router(start_haproxy, peer=True),
}
