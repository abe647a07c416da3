"""Runs docs/tutorial-fleet.md on three machines, then adds Prometheus, renews certificates and loses a machine.

It first moves into network and mount namespaces of its own. That network is the machines' whole internet: it routes
between them, and has a client, unbound as the resolver and pebble as the certificate authority.
"""

import functools
import json
import os
import re
import socket
import ssl
import sys
import time
import urllib.request
from pathlib import Path

import openai

from harness.fleet import ROOT, TOOLS, Failure, Fleet, open_fleet
from harness.machines import MACHINES, SERVICES, ZONE, build_network, isolate, shell, start_resolver
from harness.pages import Step, Terminal, read_steps
from harness.retrying import eventually
from tutorials.scraping import check_metrics, start_prometheus

PAGE = ROOT / "docs/tutorial-fleet.md"
COMMANDS = 15
# The namespaces have no systemd, so they run what the page offers instead. make suite NAME=guest runs the service.
INSTALL = "rhumb service install"
CERTIFICATE_SECONDS = 90
FAILOVER_SECONDS = 30


def start_authority(fleet: Fleet, dns_port: int = 53, **overrides: object) -> Path:
    """Starts pebble, and returns a file that stands for the system's list of trusted CAs."""
    trusted, key = fleet.folder / "trusted.pem", fleet.folder / "pebble.key"
    shell(f"""openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=pebble -days 1 \
        -addext subjectAltName=DNS:acme.example.com,IP:{SERVICES} -keyout {key} -out {trusted} 2>/dev/null""")
    config = {
        "listenAddress": f"{SERVICES}:443",
        "managementListenAddress": f"{SERVICES}:15000",
        "certificate": str(trusted),
        "privateKey": str(key),
        "profiles": {"default": {"description": "short", "validityPeriod": CERTIFICATE_SECONDS}},
    }
    (fleet.folder / "pebble.json").write_text(json.dumps({"pebble": config | overrides}))
    # Without the reuse of authorizations, every renewal has to solve its challenges.
    settings = ("env", "PEBBLE_VA_NOSLEEP=1", "PEBBLE_AUTHZREUSE=0")
    resolver = f"{SERVICES}:{dns_port}"
    fleet.start("pebble", *settings, TOOLS / "pebble/pebble", "-config", "pebble.json", "-dnsserver", resolver)
    context = ssl.create_default_context(cafile=trusted)
    url = f"https://{SERVICES}:15000/roots/0"
    root = eventually(fleet, lambda: urllib.request.urlopen(url, context=context, timeout=10).read())
    bundle = fleet.folder / "bundle.pem"
    bundle.write_bytes(trusted.read_bytes() + root)
    return bundle


def follow_page(fleet: Fleet, terminals: dict[str, Terminal]) -> None:
    steps = read_steps(PAGE)
    if len(steps) != COMMANDS or "Fifteen commands" not in PAGE.read_text():
        raise Failure(f"the page has {len(steps)} commands, and must have and claim {COMMANDS}")
    terminals["us-east"].run(Step("", 'scp() { cp "${@:1:$#-1}" ../eu-west; }'))  # the machines run no SSH server
    invitations = terminals["us-east"].run(steps[0])
    start_resolver(fleet, (terminals["us-east"].home / "fleet/dns/delegation.zone").read_text())
    for step in steps[1:]:
        terminal = terminals[step.section.split()[-1]]
        for inviter, code in re.findall(r"rhumb join (\S+/)(\S+)", invitations):
            step.command = step.command.replace(inviter + "CODE", inviter + code)
        if step.command == INSTALL:
            terminal.run(Step(step.section, "rhumb run &", ['… msg="obtained a TLS certificate" …']))
        elif step.command == "rhumb status":
            terminal.run(Step(step.section, step.command))  # it works at the first try, although regions are starting
            eventually(fleet, functools.partial(terminal.run, step), 60)
        else:
            terminal.run(step)


def stream(key: str, base: str = f"https://{ZONE}") -> str:
    """Streams a chat on a new connection and without retries, and returns the address that served it."""
    with openai.OpenAI(base_url=base + "/v1", api_key=key, max_retries=0, timeout=openai.Timeout(60, connect=3)) as sdk:
        chunks = sdk.chat.completions.create(
            model="smol", messages=[{"role": "user", "content": "Hello"}], max_tokens=4, stream=True
        )
        address: str = chunks.response.extensions["network_stream"].get_extra_info("server_addr")[0]
        if not [chunk for chunk in chunks if chunk.choices and chunk.choices[0].finish_reason]:
            raise Failure("the stream did not finish")
    return address


def serials(machines: list[str]) -> set[str]:
    """Returns the serial numbers of the verified certificates of the machines' gateways and redirectors."""
    found = set()
    for name in machines:
        for host, port in ((f"{name}.region.{ZONE}", 443), (f"route.{ZONE}", 8443)):
            plain = socket.create_connection((MACHINES[name], port), timeout=10)
            with ssl.create_default_context().wrap_socket(plain, server_hostname=host) as secure:
                found.add(str((secure.getpeercert() or {})["serialNumber"]))
    return found


def stream_through_renewal(fleet: Fleet, key: str, machines: list[str]) -> None:
    """Streams until every listener has a new certificate. A failed stream or an expired certificate raises an error."""
    before, streams = serials(machines), 0
    while serials(machines) & before:  # it ends at the latest when a certificate expires
        fleet.check_running()
        stream(key)
        streams += 1
        time.sleep(2)
    print(f"all {len(before)} certificates were renewed, and {streams} of {streams} streams succeeded meanwhile")


def monitor(fleet: Fleet, terminals: dict[str, Terminal], key: str) -> None:
    """Adds Prometheus, which must see a request at each gateway. The operator's commands must keep working."""
    start_prometheus(fleet, terminals["us-east"])
    for name, terminal in terminals.items():
        eventually(fleet, functools.partial(stream, key, f"https://{name}.region.{ZONE}"))
        eventually(fleet, functools.partial(terminal.run, Step("", "rhumb status")))
    eventually(fleet, lambda: check_metrics(MACHINES))
    terminals["us-east"].run(Step("", "rhumb routes set talk smol", ["applied in eu-west, tokyo, us-east"]))
    fleet.kill("prometheus")
    print(f"Prometheus sees the gateways and directors of {', '.join(MACHINES)}")


def main() -> None:
    isolate()
    with open_fleet(ROOT / "bin/rhumb", "tutorial-fleet") as fleet:
        build_network(fleet)
        os.environ["SSL_CERT_FILE"] = bundle = str(start_authority(fleet))
        os.environ["PATH"] = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
        terminals = {}
        for name in MACHINES:
            inside = ("ip", "netns", "exec", name)
            engine = (TOOLS / "llama-server/bin/llama-server", "--model", TOOLS / "model/smol.gguf", "--alias", "smol")
            fleet.start(f"{name}-llama", *inside, *engine, "--port", "8080", "--threads", "1", "--metrics")
            terminals[name] = Terminal(fleet, name, inside, {"SSL_CERT_FILE": bundle})
        follow_page(fleet, terminals)

        terminals["us-east"].run(Step("", "echo $OPENAI_API_KEY >key"))
        key = (terminals["us-east"].home / "key").read_text().strip()
        stream(key, f"https://route.{ZONE}")
        monitor(fleet, terminals, key)
        stream_through_renewal(fleet, key, list(MACHINES))

        serving = stream(key)
        lost = next(name for name, address in MACHINES.items() if address == serving)
        shell(f"ip -n {lost} link set eth0 down")
        fleet.kill(lost, f"{lost}-llama")
        began = time.monotonic()
        address = eventually(fleet, lambda: stream(key), FAILOVER_SECONDS)
        print(f"{time.monotonic() - began:.1f} s after the loss of {lost}, which was serving, {address} took over")
        stream_through_renewal(fleet, key, [name for name in MACHINES if name != lost])
    print(f"ok: {len(read_steps(PAGE))} commands")


if __name__ == "__main__":
    main()
