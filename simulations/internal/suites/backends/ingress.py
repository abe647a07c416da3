"""Reaches two servers at one address, through an NGINX with TLS and basic authentication."""

import contextlib
import copy
import os
import secrets
import subprocess
import urllib.parse
import urllib.request
from collections.abc import Iterator, Sequence
from unittest import mock

from harness.fleet import Failure, Fleet
from harness.launch import NginxConfig, make_certificate, running
from suites.backends.client import Exchange, Request
from suites.backends.comparison import Backends, Side, concurrently
from suites.backends.gateway import Gateway
from suites.backends.pod import Pod

PORT = 8443


@contextlib.contextmanager
def nginx(fleet: Fleet, pods: Sequence[Pod], secret: str) -> Iterator[list[Pod]]:
    """Serves each pod under its own path and password, and yields the pods with those URLs."""
    host, folder = fleet.host(3, 1), fleet.folder
    certificate = make_certificate(fleet, f"IP:{host}")
    locations, fronted = "", [copy.copy(pod) for pod in pods]
    for pod in fronted:
        password = f"{secret}/@{pod.name}"
        (folder / f"{pod.name}.users").write_text(f"rhumb:{{PLAIN}}{password}\n")
        locations += f"""
            location /{pod.name}/ {{
                auth_basic {pod.name}; auth_basic_user_file {folder}/{pod.name}.users;
                proxy_pass {pod.url}/; proxy_buffering off;
            }}"""
        pod.url = f"https://rhumb:{urllib.parse.quote(password, safe='')}@{host}:{PORT}/{pod.name}/v1"
    listener = f"listen {host}:{PORT} ssl; ssl_certificate tls.crt; ssl_certificate_key tls.key;"
    config = NginxConfig("nginx", f"access_log off; server {{ {listener} {locations} }}")
    with running(fleet, config), mock.patch.dict(os.environ, SSL_CERT_FILE=str(certificate)):
        yield fronted


def published_text(gateway: Gateway) -> str:
    """Returns all that a gateway shows of its backends: commands' output, admin pages, its log and its files."""
    text = ""
    for command in (["status"], ["status", "pods"], ["check", "backends"]):
        arguments = [str(gateway.fleet.rhumb), *command, "--admin", gateway.admin]
        done = subprocess.run(arguments, capture_output=True, text=True, check=False)
        if done.returncode:
            raise Failure(f"rhumb {' '.join(command)} exited with {done.returncode}: {done.stdout}{done.stderr}")
        text += done.stdout + done.stderr
    for path in ("/metrics", "/api/v1/engines", "/api/v1/overview"):
        with urllib.request.urlopen(gateway.admin + path, timeout=10) as response:
            text += response.read().decode()
    files = [gateway.fleet.folder / f"{gateway.name}.log", *gateway.home.rglob("*")]
    return text + "".join(file.read_text(errors="replace") for file in files if file.is_file())


def ingress(backends: Backends[Pod]) -> str:
    def traffic(side: Side) -> list[Exchange]:
        # On a slow CPU, another prompt would halt a stream for long enough to get it copied, as in behind_prompt.
        streams = [side.send(Request()) for _ in range(2)]
        # The gateway keeps a conversation on one server, unless a salt says that the cache cannot be reused.
        salted = [Request(stream=False, options={"extra_body": {"cache_salt": salt}}) for salt in "abcd"]
        return streams + concurrently(side.send, salted)

    secret = secrets.token_hex()
    before = [pod.generations().requests for pod in backends.pods]
    with nginx(backends.fleet, backends.pods, secret) as pods, Gateway(backends.fleet, "ingress", pods) as gateway:
        comparison = backends.compare(gateway, traffic)
        shares = [pod.generations().requests - earlier for pod, earlier in zip(pods, before, strict=True)]
        if not all(shares):
            raise Failure(f"the servers got {shares} requests")
        if secret in published_text(gateway):
            raise Failure("the gateway shows a backend's password")
    return f"{comparison}, by server: {shares}"
