"""Starts the proxies that the gateway benchmark compares, each in front of the same mock pods."""

import json
import os
import shutil
import socket
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from harness.fleet import ADMIN_PORT, GRPC_PORT, HTTP_PORT, POD_PORT, STARTUP_SECONDS, TOOLS, Failure, Fleet, http_url
from harness.routers import METRICS_PORT

MODEL = "llama"
OPENAI_PORT = 9000
# NGINX needs a separate port for HTTP/2 without TLS.
H2_PORT = 8081
MAX_CONNECTIONS = 8000

NGINX_CONFIG = """\
{processes} pid nginx.pid; error_log stderr crit;
events {{ worker_connections {connections}; multi_accept on; }}
http {{
  access_log off; keepalive_requests 100000000; client_body_buffer_size 1m; client_max_body_size 100m;
  client_body_temp_path body; proxy_temp_path proxy; fastcgi_temp_path unused; uwsgi_temp_path unused;
  scgi_temp_path unused; http2_max_concurrent_streams 1000; {certificate}
  upstream plain {{ least_conn; {http} keepalive 2048; keepalive_requests 100000000; }}
  upstream calls {{ least_conn; {grpc} keepalive 2048; keepalive_requests 100000000; }}
  server {{
    listen {host}:{port} {ssl} backlog=4096;
    location / {{
      proxy_pass http://plain; proxy_http_version 1.1; proxy_buffering off; proxy_read_timeout 600s;
      proxy_set_header Connection ""; proxy_set_header X-Forwarded-For $remote_addr;
    }}
  }}
  server {{ listen {host}:{h2_port} {ssl} http2; location / {{ grpc_pass grpc://calls; }} }}
}}
"""

# Buffers keep their default sizes, so a body of more than 16 kB goes to a temporary file.
DEPLOYED_NGINX_CONFIG = """\
daemon off; master_process off; pid nginx.pid; error_log stderr crit;
events {{ worker_connections {connections}; }}
http {{
  access_log nginx.access; keepalive_requests 100000000; client_max_body_size 100m;
  client_body_temp_path body; proxy_temp_path proxy; fastcgi_temp_path unused; uwsgi_temp_path unused;
  scgi_temp_path unused; ssl_certificate tls.crt; ssl_certificate_key tls.key; ssl_protocols TLSv1.3;
  upstream pods {{ least_conn; {pods} keepalive 2048; }}
  server {{
    listen {host}:{port} ssl http2 backlog=8192;
    proxy_http_version 1.1; proxy_buffering off; proxy_set_header Connection "";
    location / {{ proxy_pass http://pods; }}
  }}
}}
"""

CADDY_CONFIG = """\
{{
  admin off
  auto_https off
  default_sni bench
  servers {{
    protocols h1 h2 h2c
  }}
}}
(balance) {{
  lb_policy least_conn
  transport http {{
    keepalive_idle_conns_per_host 2048
    compression off
    versions {{args.0}}
  }}
}}
:{port} {{
  bind {host}
  {tls}
  {log}
  reverse_proxy /inference.* {grpc} {{
    import balance h2c
  }}
  reverse_proxy {http} {{
    import balance 1.1
  }}
}}
"""

HAPROXY_CONFIG = """\
global
  nbthread 1
  maxconn {connections}
  log stdout format raw local0
defaults
  mode {mode}
  balance leastconn
  timeout connect 5s
  timeout client 60s
  timeout server 60s
{options}listen plain
  bind {host}:{port} {ssl}
{http}listen calls
  bind {host}:{h2_port} {ssl_h2}
{grpc}"""


@dataclass(frozen=True)
class Site:
    """Where a proxy runs: its fleet, its address, its pods' addresses, and whether clients use TLS.

    A deployed proxy also logs or records each request, and offers HTTP/2 on its main port.
    """

    fleet: Fleet
    host: str
    pods: list[str]
    tls: bool
    deployed: bool = False


def program(name: str) -> str:
    path = shutil.which(name, path=os.environ["PATH"] + ":/usr/sbin")
    if path is None:
        raise Failure(f"{name} is not installed: install it, or leave it out of --proxies")
    return path


def wait_for_port(fleet: Fleet, host: str, port: int) -> None:
    deadline = time.monotonic() + STARTUP_SECONDS
    while time.monotonic() < deadline:
        fleet.check_running()
        with socket.socket() as probe:
            if probe.connect_ex((host, port)) == 0:
                return
        time.sleep(0.05)
    raise Failure(f"nothing listened on {host}:{port} after {STARTUP_SECONDS} s")


def configure_nginx(site: Site, processes: str) -> list[str]:
    """Writes NGINX's configuration, and returns the command that starts it."""
    config = NGINX_CONFIG.format(
        processes=processes,
        connections=2 * MAX_CONNECTIONS,
        host=site.host,
        port=HTTP_PORT,
        h2_port=H2_PORT,
        ssl="ssl" if site.tls else "",
        certificate="ssl_certificate tls.crt; ssl_certificate_key tls.key; ssl_protocols TLSv1.3;" if site.tls else "",
        # By default, one connection that a pod closes at the wrong moment takes it out for 10 s.
        http="".join(f"server {pod}:{POD_PORT} max_fails=0; " for pod in site.pods),
        grpc="".join(f"server {pod}:{GRPC_PORT} max_fails=0; " for pod in site.pods),
    )
    (site.fleet.folder / "nginx.conf").write_text(config)
    return [program("nginx"), "-e", "stderr", "-p", str(site.fleet.folder), "-c", "nginx.conf"]


def start_nginx(site: Site) -> None:
    site.fleet.start("nginx", *configure_nginx(site, "daemon off; master_process off;"))
    wait_for_port(site.fleet, site.host, H2_PORT)


def start_deployed_nginx(site: Site) -> None:
    pods = "".join(f"server {pod}:{POD_PORT} max_fails=0; " for pod in site.pods)
    config = DEPLOYED_NGINX_CONFIG.format(connections=2 * MAX_CONNECTIONS, host=site.host, port=HTTP_PORT, pods=pods)
    (site.fleet.folder / "nginx.conf").write_text(config)
    site.fleet.start("nginx", program("nginx"), "-e", "stderr", "-p", site.fleet.folder, "-c", "nginx.conf")
    wait_for_port(site.fleet, site.host, HTTP_PORT)


def start_caddy(site: Site) -> None:
    config = CADDY_CONFIG.format(
        host=site.host,
        port=HTTP_PORT,
        tls="tls tls.crt tls.key" if site.tls else "",
        log="log {\n    output file caddy.access\n  }" if site.deployed else "",
        http=" ".join(f"{pod}:{POD_PORT}" for pod in site.pods),
        grpc=" ".join(f"{pod}:{GRPC_PORT}" for pod in site.pods),
    )
    (site.fleet.folder / "Caddyfile").write_text(config)
    state = (f"XDG_{kind}_HOME={site.fleet.folder}" for kind in ("CONFIG", "DATA"))
    site.fleet.start("caddy", "env", *state, program("caddy"), "run", "--config", "Caddyfile")
    wait_for_port(site.fleet, site.host, HTTP_PORT)


def start_haproxy(mode: str, site: Site) -> None:
    ssl, h2 = "ssl crt tls.pem" if site.tls else "", "proto h2" if mode == "http" else ""
    options = ["option forwardfor", "option http-no-delay", "http-reuse always"] if mode == "http" else []
    if site.deployed:
        options += ["log global", "option httplog"]
    config = HAPROXY_CONFIG.format(
        connections=MAX_CONNECTIONS,
        mode=mode,
        options="".join(f"  {option}\n" for option in options),
        host=site.host,
        port=HTTP_PORT,
        h2_port=H2_PORT,
        ssl=f"{ssl} alpn h2,http/1.1" if site.deployed else ssl,
        ssl_h2=f"{ssl} alpn h2" if site.tls else h2,
        http="".join(f"  server {pod} {pod}:{POD_PORT}\n" for pod in site.pods),
        grpc="".join(f"  server {pod} {pod}:{GRPC_PORT} {h2}\n" for pod in site.pods),
    )
    (site.fleet.folder / "haproxy.cfg").write_text(config)
    site.fleet.start("haproxy", program("haproxy"), "-db", "-f", "haproxy.cfg")
    wait_for_port(site.fleet, site.host, H2_PORT)


def start_sglang_router(site: Site) -> None:
    site.fleet.start(
        "sglang-router",
        *(TOOLS / "routers/bin/python", "-I", "-m", "sglang_router.launch_router"),
        *("--host", site.host, "--port", str(HTTP_PORT), "--log-level", "error"),
        *("--prometheus-host", site.host, "--prometheus-port", str(METRICS_PORT)),
        # Round-robin is its cheapest policy.
        *("--policy", "round_robin", "--worker-urls", *(http_url(pod, OPENAI_PORT) for pod in site.pods)),
    )
    site.fleet.wait_for(
        http_url(site.host) + "/workers",
        lambda page: sum(worker["is_healthy"] for worker in page["workers"]) == len(site.pods),
    )


def start_rhumb(features: bool, site: Site) -> None:
    """Starts an agent that can resume streams. features adds keys, limits, a usage file and the access log."""
    ports = {"http": POD_PORT, "grpc": GRPC_PORT, "openai": OPENAI_PORT}
    pods = [
        {"name": pod, "models": [MODEL]} | {api: f"{pod}:{port}" for api, port in ports.items()} for pod in site.pods
    ]
    settings: dict[str, Any] = {
        "models": [{"name": MODEL, "profile": "vllm", "resume": "on", "slots": MAX_CONNECTIONS}],
        "limits": {"connections_per_client": MAX_CONNECTIONS},
    }
    if site.tls:
        settings["tls"] = {"cert_file": "tls.crt", "key_file": "tls.key"}
    if features:
        settings["usage"] = {"file": "usage.jsonl"}
        settings["auth"] = {"mode": "keys", "keys_file": "limited.yaml", "pepper_file": "pepper"}
    else:
        settings["auth"] = {"mode": "none"}
        settings["usage"] = {"file": "off"}
    site.fleet.log_level = "info" if features else "warn"
    site.fleet.start_region("bench", "aws/eu-west-1", [site.host], pods, **settings)


def start_other_rhumb(binary: Path, site: Site) -> None:
    """Starts the agent of another build, without the features."""
    own = site.fleet.rhumb
    site.fleet.rhumb = binary.resolve()
    try:
        start_rhumb(False, site)
    finally:
        site.fleet.rhumb = own


def start_rhumb_serve(binary: Path, site: Site) -> None:
    """Starts rhumb serve with TLS and a new key. It writes usage records by default."""
    fleet = site.fleet
    agent = {
        "listen": [f"{site.host}:{HTTP_PORT}"],
        "tls": {"cert_file": "tls.crt", "key_file": "tls.key"},
        "backends": [http_url(pod, POD_PORT) for pod in site.pods],
        "models": [{"name": MODEL, "slots": MAX_CONNECTIONS}],
        "limits": {"connections_per_client": MAX_CONNECTIONS},
    }
    config = {"admin": {"listen": f"{site.host}:{ADMIN_PORT}"}, "agent": agent}
    (fleet.folder / "serve.yaml").write_text(json.dumps(config, indent=2))
    shutil.rmtree(fleet.folder / "serve", ignore_errors=True)
    rhumb: list[str | Path] = ["env", f"RHUMB_HOME={fleet.folder}/serve", binary.resolve()]
    created = subprocess.run([*rhumb, "keys", "create", "bench"], check=True, capture_output=True, text=True)
    fleet.key = created.stdout.strip()
    fleet.start("rhumb", *rhumb, "serve", "--config", "serve.yaml")
    ready = ["ready"] * len(site.pods)
    fleet.wait_for(http_url(site.host, ADMIN_PORT) + "/api/v1/pods", lambda page: [p["state"] for p in page] == ready)


@dataclass(frozen=True)
class Proxy:
    start: Callable[[Site], None]
    grpc_port: int = H2_PORT
    # A proxy that serves only OpenAI's API is measured only on chats, and without TLS.
    chat_only: bool = False


PROXIES = {
    "nginx": Proxy(start_nginx),
    "rhumb": Proxy(partial(start_rhumb, False), grpc_port=HTTP_PORT),
    "rhumb-all-features": Proxy(partial(start_rhumb, True), grpc_port=HTTP_PORT),
    "haproxy": Proxy(partial(start_haproxy, "http")),
    "caddy": Proxy(start_caddy, grpc_port=HTTP_PORT),
    "sglang-router": Proxy(start_sglang_router, chat_only=True),
    "tcp-relay": Proxy(partial(start_haproxy, "tcp")),
}


def deployed_proxies(binaries: dict[str, Path]) -> dict[str, Proxy]:
    """Returns the proxies that are measured as deployed. binaries are the builds of Rhumb by name."""
    builds = {name: Proxy(partial(start_rhumb_serve, binary)) for name, binary in binaries.items()}
    return {"nginx": Proxy(start_deployed_nginx), **builds, "haproxy": PROXIES["haproxy"], "caddy": PROXIES["caddy"]}
