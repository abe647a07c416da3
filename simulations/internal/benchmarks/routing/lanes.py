"""Starts the lanes of the race: each router in front of its own workers."""

import json
import urllib.request
from functools import partial
from pathlib import Path

from benchmarks.proxies import program
from benchmarks.routing.mocker import Mocker
from benchmarks.routing.prompts import Call, Message
from harness.fleet import HTTP_PORT, POD_PORT, Fleet, http_url
from harness.observe import wait_until
from harness.routers import Site, start_cache_aware, start_rhumb

PREVIOUS = "previous"
CANDIDATES = {"rhumb": 2, "rhumb-x1": 1, "rhumb-x4": 4}  # the number of gateways
GATEWAYS = CANDIDATES | {PREVIOUS: 2}
RIVALS = ("smg", "vllm-router", "dynamo", "nginx")
MAX_PODS = 100

NGINX_CONFIG = """\
daemon off;
master_process off;
user root;
pid nginx.pid;
events {{ worker_connections 8192; }}
http {{
  access_log off;
  client_body_temp_path .;
  fastcgi_temp_path .;
  proxy_temp_path .;
  scgi_temp_path .;
  uwsgi_temp_path .;
  upstream pods {{ {balance}; {servers} keepalive 256; }}
  server {{
    listen {host}:{port};
    client_body_buffer_size 2m;
    client_max_body_size 2m;
    location / {{
      proxy_pass http://pods;
      proxy_http_version 1.1;
      proxy_set_header Connection "";
      proxy_buffering off;
      proxy_read_timeout 600s;
    }}
  }}
}}
"""


def start_nginx(site: Site, balance: str = "least_conn") -> None:
    servers = " ".join(f"server {pod.removeprefix('http://')};" for pod in site.pods)
    config = site.fleet.folder / "nginx.conf"
    config.write_text(NGINX_CONFIG.format(balance=balance, servers=servers, host=site.hosts[0], port=HTTP_PORT))
    site.fleet.start(site.name, program("nginx"), "-e", "stderr", "-p", site.fleet.folder, "-c", config)


def start_router(site: Site, previous: Path) -> None:
    if site.name in CANDIDATES:
        start_rhumb(site, site.fleet.rhumb)
    elif site.name == PREVIOUS:
        start_rhumb(site, previous.resolve())
    elif site.name == "nginx":
        start_nginx(site)
    else:
        start_cache_aware(site, site.name.replace("-", "_"))


def start_workers(fleet: Fleet, name: str, subnet: int, pods: int, ranks: int) -> Mocker:
    hosts = [fleet.host(subnet, 1 + n) for n in range(GATEWAYS.get(name, 1))]
    pod_urls = [http_url(fleet.host(subnet, 101 + n), POD_PORT) for n in range(pods // ranks)]
    site = Site(fleet, name, hosts, pod_urls, ranks)
    if name == "dynamo":  # its router is the workers' own frontend
        mocker = Mocker(site, hosts[0])
        mocker.start("kv")
    else:
        mocker = Mocker(site, fleet.host(subnet, 100))
        mocker.start("direct")
    return mocker


def serves_chat(url: str) -> bool:
    body = json.dumps(Call([Message("user", "aaa")], reply_words=1).body()).encode()
    request = urllib.request.Request(url + "/v1/chat/completions", body, {"Content-Type": "application/json"})
    try:
        with urllib.request.urlopen(request, timeout=20) as response:
            return b"prompt_tokens" in response.read()
    except OSError:
        return False


def start(fleet: Fleet, names: list[str], pods: int, ranks: int, previous: Path) -> list[Site]:
    mockers = [start_workers(fleet, name, subnet, pods, ranks) for subnet, name in enumerate(names, 1)]
    for mocker in mockers:
        mocker.wait_until_ready()
        if mocker.site.name != "dynamo":
            mocker.start_pods()
            start_router(mocker.site, previous)
        for url in mocker.site.urls:
            wait_until(partial(serves_chat, url), f"{mocker.site.name} served a chat")
    return [mocker.site for mocker in mockers]
