"""Starts the proxies that the gateway benchmark compares, each in front of the same mock pods."""

import json
import shutil
import socket
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from harness.fleet import GRPC_PORT, HTTP_PORT, OPENAI_PORT, POD_PORT, STARTUP_SECONDS, TOOLS, Failure, Fleet, http_url
from harness.launch import KEYS, TLS, CacheAwareRouter, NginxConfig, Region, Serve, launch, program

MODEL = "llama"
# NGINX needs a separate port for HTTP/2 without TLS.
H2_PORT = 8081
MAX_CONNECTIONS = 8000

NGINX_CONFIG = """\
access_log off; keepalive_requests 100000000; client_body_buffer_size 1m; client_max_body_size 100m;
http2_max_concurrent_streams 1000; {certificate}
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
"""

# Buffers keep their default sizes, so a body of more than 16 kB goes to a temporary file.
DEPLOYED_NGINX_CONFIG = """\
access_log nginx.access; keepalive_requests 100000000; client_max_body_size 100m; {certificate}
upstream pods {{ least_conn; {pods} keepalive 2048; }}
server {{
  listen {host}:{port} ssl http2 backlog=8192;
  proxy_http_version 1.1; proxy_buffering off; proxy_set_header Connection "";
  location / {{ proxy_pass http://pods; }}
}}
"""
NGINX_TLS = "ssl_certificate tls.crt; ssl_certificate_key tls.key; ssl_protocols TLSv1.3;"
NGINX_LOG = "error_log stderr crit;"
NGINX_EVENTS = f"worker_connections {2 * MAX_CONNECTIONS};"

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
class Layout:
    """Where a proxy runs: its fleet, its address, its pods' addresses, and whether clients use TLS.

    A deployed proxy also logs or records each request, and offers HTTP/2 on its main port.
    """

    fleet: Fleet
    host: str
    pods: list[str]
    tls: bool
    deployed: bool = False
    name: str = "nginx"  # of the proxy's process and files


def wait_for_port(fleet: Fleet, host: str, port: int) -> None:
    deadline = time.monotonic() + STARTUP_SECONDS
    while time.monotonic() < deadline:
        fleet.check_running()
        with socket.socket() as probe:
            if probe.connect_ex((host, port)) == 0:
                return
        time.sleep(0.05)
    raise Failure(f"nothing listened on {host}:{port} after {STARTUP_SECONDS} s")


def nginx_config(layout: Layout, processes: str = NginxConfig.main) -> NginxConfig:
    http = NGINX_CONFIG.format(
        host=layout.host,
        port=HTTP_PORT,
        h2_port=H2_PORT,
        ssl="ssl" if layout.tls else "",
        certificate=NGINX_TLS if layout.tls else "",
        # By default, one connection that a pod closes at the wrong moment takes it out for 10 s.
        http="".join(f"server {pod}:{POD_PORT} max_fails=0; " for pod in layout.pods),
        grpc="".join(f"server {pod}:{GRPC_PORT} max_fails=0; " for pod in layout.pods),
    )
    return NginxConfig(layout.name, http, f"{processes} {NGINX_LOG}", f"{NGINX_EVENTS} multi_accept on;")


def start_nginx(layout: Layout) -> None:
    launch(layout.fleet, nginx_config(layout))
    wait_for_port(layout.fleet, layout.host, H2_PORT)


def start_deployed_nginx(layout: Layout) -> None:
    pods = "".join(f"server {pod}:{POD_PORT} max_fails=0; " for pod in layout.pods)
    http = DEPLOYED_NGINX_CONFIG.format(host=layout.host, port=HTTP_PORT, pods=pods, certificate=NGINX_TLS)
    launch(layout.fleet, NginxConfig(layout.name, http, f"{NginxConfig.main} {NGINX_LOG}", NGINX_EVENTS))
    wait_for_port(layout.fleet, layout.host, HTTP_PORT)


def start_caddy(layout: Layout) -> None:
    config = CADDY_CONFIG.format(
        host=layout.host,
        port=HTTP_PORT,
        tls="tls tls.crt tls.key" if layout.tls else "",
        log="log {\n    output file caddy.access\n  }" if layout.deployed else "",
        http=" ".join(f"{pod}:{POD_PORT}" for pod in layout.pods),
        grpc=" ".join(f"{pod}:{GRPC_PORT}" for pod in layout.pods),
    )
    (layout.fleet.folder / "Caddyfile").write_text(config)
    state = (f"XDG_{kind}_HOME={layout.fleet.folder}" for kind in ("CONFIG", "DATA"))
    layout.fleet.start("caddy", "env", *state, program("caddy"), "run", "--config", "Caddyfile")
    wait_for_port(layout.fleet, layout.host, HTTP_PORT)


def start_haproxy(mode: str, layout: Layout) -> None:
    ssl, h2 = "ssl crt tls.pem" if layout.tls else "", "proto h2" if mode == "http" else ""
    options = ["option forwardfor", "option http-no-delay", "http-reuse always"] if mode == "http" else []
    if layout.deployed:
        options += ["log global", "option httplog"]
    config = HAPROXY_CONFIG.format(
        connections=MAX_CONNECTIONS,
        mode=mode,
        options="".join(f"  {option}\n" for option in options),
        host=layout.host,
        port=HTTP_PORT,
        h2_port=H2_PORT,
        ssl=f"{ssl} alpn h2,http/1.1" if layout.deployed else ssl,
        ssl_h2=f"{ssl} alpn h2" if layout.tls else h2,
        http="".join(f"  server {pod} {pod}:{POD_PORT}\n" for pod in layout.pods),
        grpc="".join(f"  server {pod} {pod}:{GRPC_PORT} {h2}\n" for pod in layout.pods),
    )
    (layout.fleet.folder / f"{layout.name}.cfg").write_text(config)
    layout.fleet.start(layout.name, program("haproxy"), "-db", "-f", f"{layout.name}.cfg")
    wait_for_port(layout.fleet, layout.host, H2_PORT)


def start_router(package: str, layout: Layout) -> None:
    """Starts SMG or vllm-router with its default policy, which routes by prefix, as Rhumb does."""
    backends = [http_url(pod, OPENAI_PORT) for pod in layout.pods]
    launch(layout.fleet, CacheAwareRouter(layout.name, layout.host, backends, package))


def start_litellm(layout: Layout) -> None:
    backends = ({"api_base": http_url(pod, OPENAI_PORT) + "/v1", "api_key": "none"} for pod in layout.pods)
    models = [{"model_name": MODEL, "litellm_params": {"model": f"openai/{MODEL}", **backend}} for backend in backends]
    (layout.fleet.folder / "litellm.yaml").write_text(json.dumps({"model_list": models}))
    layout.fleet.start(
        layout.name,
        *("env", "LITELLM_LOCAL_MODEL_COST_MAP=True", "LITELLM_LOCAL_ANTHROPIC_BETA_HEADERS=True"),
        f"LITELLM_MASTER_KEY={layout.fleet.key}",
        *(TOOLS / "litellm/bin/litellm", "--config", "litellm.yaml", "--telemetry", "False"),
        *("--host", layout.host, "--port", str(HTTP_PORT)),
    )
    wait_for_port(layout.fleet, layout.host, HTTP_PORT)


def start_rhumb(features: bool, layout: Layout, binary: Path | None = None) -> None:
    """Starts an agent that can resume streams. features adds keys, limits, a usage file and the access log."""
    ports = {"http": POD_PORT, "grpc": GRPC_PORT, "openai": OPENAI_PORT}
    pods = [
        {"name": pod, "models": [MODEL]} | {api: f"{pod}:{port}" for api, port in ports.items()} for pod in layout.pods
    ]
    settings: dict[str, Any] = {
        "models": [{"name": MODEL, "profile": "vllm", "resume": "on", "slots": MAX_CONNECTIONS}],
        "limits": {"connections_per_client": MAX_CONNECTIONS},
    }
    if layout.tls:
        settings["tls"] = TLS
    if features:
        settings["usage"] = {"file": f"{layout.name}.jsonl"}
        settings["auth"] = KEYS | {"keys_file": "limited.yaml"}
    else:
        settings["auth"] = {"mode": "none"}
        settings["usage"] = {"file": "off"}
    level = "info" if features else "warn"
    region = Region(layout.name, [layout.host], pods, settings=settings, log_level=level, binary=binary)
    launch(layout.fleet, region)


def start_rhumb_serve(binary: Path, layout: Layout) -> None:
    """Starts rhumb serve with TLS and a new key. It writes usage records by default."""
    fleet, backends = layout.fleet, [http_url(pod, POD_PORT) for pod in layout.pods]
    settings = {
        "tls": TLS,
        "models": [{"name": MODEL, "slots": MAX_CONNECTIONS}],
        "limits": {"connections_per_client": MAX_CONNECTIONS},
    }
    gateway = Serve(layout.name, layout.host, backends, settings=settings, binary=binary.resolve())
    shutil.rmtree(gateway.home(fleet), ignore_errors=True)
    fleet.key = gateway.run(fleet, "keys", "create", "bench")
    launch(fleet, gateway)


@dataclass(frozen=True)
class Proxy:
    start: Callable[[Layout], None]
    grpc_port: int = H2_PORT
    # A proxy that serves only OpenAI's API is measured only on chats, and without TLS.
    chat_only: bool = False
    slowness: int = 1  # divides the number of requests that it gets


PROXIES = {
    "nginx": Proxy(start_nginx),
    "rhumb": Proxy(partial(start_rhumb, False), grpc_port=HTTP_PORT),
    "rhumb-all-features": Proxy(partial(start_rhumb, True), grpc_port=HTTP_PORT),
    "haproxy": Proxy(partial(start_haproxy, "http")),
    "caddy": Proxy(start_caddy, grpc_port=HTTP_PORT),
    "smg": Proxy(partial(start_router, "smg"), chat_only=True),
    "vllm-router": Proxy(partial(start_router, "vllm_router"), chat_only=True),
    "litellm": Proxy(start_litellm, chat_only=True, slowness=25),
    "tcp-relay": Proxy(partial(start_haproxy, "tcp")),
}


def deployed_proxies(binaries: dict[str, Path]) -> dict[str, Proxy]:
    """Returns the proxies that are measured as deployed. binaries are the builds of Rhumb by name."""
    builds = {name: Proxy(partial(start_rhumb_serve, binary)) for name, binary in binaries.items()}
    return {"nginx": Proxy(start_deployed_nginx), **builds, "haproxy": PROXIES["haproxy"], "caddy": PROXIES["caddy"]}
