"""Runs docs/migration.md with real NGINX and unbound, and checks where a client's requests go after each command.

It skips the Triton sections, which triton.py runs, and the query for LiteLLM.
"""

import http.client
import json
import random
import re
import socketserver
import ssl
import threading
from pathlib import Path

import dns.flags
import dns.message
import dns.rrset

from harness.fleet import ROOT, Failure, Fleet, open_fleet
from harness.joined import Machines
from harness.machines import MACHINES, ZONE, isolate, shell, start_resolver
from harness.pages import Step, read_steps
from harness.retrying import eventually
from tutorials.one_machine import find
from tutorials.triton import TRITON_SECTIONS

PAGE = ROOT / "docs/migration.md"
NAME = "llm.example.com"
NGINX = "192.0.2.80"
ROUTE53 = "192.0.2.54"
OLD_KEY = "old-secret"
REQUESTS = 200
# The percentage that each command gives Rhumb.
SHARES = {"10% 1": 10, "{ * 1": 100, "{ * 0": 0, "weights 50": 50, "weights 100": 100, "weights 0": 0}
TOLERANCE = 20  # percentage points, or more than five standard deviations


class Route53(socketserver.UDPServer):
    """Serves the weighted records of the latest change. Their TTL is 0, so that a change applies at once."""

    def __init__(self, change: Path) -> None:
        super().__init__((ROUTE53, 53), Query)
        self.change = change
        self.random = random.Random(1)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def choose(self) -> dns.rrset.RRset:
        if not self.change.exists():
            return dns.rrset.from_text(f"{NAME}.", 0, "IN", "CNAME", "old.example.com.")
        records = [change["ResourceRecordSet"] for change in json.loads(self.change.read_text())["Changes"]]
        [record] = self.random.choices(records, [record["Weight"] for record in records])
        target = record["ResourceRecords"][0]["Value"]
        return dns.rrset.from_text(record["Name"] + ".", 0, "IN", record["Type"], target + ".")


class Query(socketserver.BaseRequestHandler):
    server: Route53

    def handle(self) -> None:
        data, connection = self.request
        response = dns.message.make_response(dns.message.from_wire(data))
        response.flags |= dns.flags.AA
        response.answer = [self.server.choose()]
        connection.sendto(response.to_wire(), self.client_address)


class Client:
    """Uses the page's URL throughout, and never retries."""

    def __init__(self, ca: Path) -> None:
        self.context = ssl.create_default_context(cafile=ca)

    def is_served_by_rhumb(self, key: str, status: int = 200) -> bool:
        connection = http.client.HTTPSConnection(NAME, context=self.context, timeout=30)
        body = json.dumps({"text_input": "hello", "parameters": {"max_tokens": 1}})
        connection.request("POST", "/v2/models/llama/generate", body, {"Authorization": f"Bearer {key}"})
        response = connection.getresponse()
        text = response.read()
        connection.close()
        if response.status != status:
            raise SystemExit(f"FAIL: got {response.status}, want {status}: {text!r}")
        return response.getheader("Rhumb-Region") is not None

    def expect_share(self, fleet: Fleet, want: int) -> None:
        def check() -> None:
            got = 100 * sum(self.is_served_by_rhumb(OLD_KEY) for _ in range(REQUESTS)) / REQUESTS
            is_near = 0 < want < 100 and got > 0 and abs(got - want) < TOLERANCE
            if got != want and not is_near:
                raise Failure(f"Rhumb served {got}%, want {want}%")
            print(f"Rhumb served {got}% of {REQUESTS} requests")

        eventually(fleet, check, 30)
        self.is_served_by_rhumb("wrong", 401)


def start_fleet(fleet: Fleet) -> Machines:
    """Starts a fleet of one machine whose certificate, from the user's own issuer, also covers the existing name."""
    machines = Machines(fleet)
    machines.directors = {"us-east": "ns1"}
    machines.start_pod("us-east", 8000, "llama")
    machines.join(["us-east"])
    home = machines.terminals["us-east"].home
    shell(f"""
        cd {home}
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout ca.key -out ca.crt \
          -subj /CN=issuer -addext keyUsage=keyCertSign
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout tls.key -out tls.crt \
          -CA ca.crt -CAkey ca.key -subj /CN={NAME} -addext basicConstraints=CA:false \
          -addext 'subjectAltName=DNS:{NAME},DNS:{ZONE},DNS:*.{ZONE},DNS:*.region.{ZONE},DNS:*.route.{ZONE}'
        tee -a fleet/keys/tls-ca.crt .local/state/rhumb/member/tls-ca.crt <ca.crt >/dev/null
        cp tls.crt tls.key .local/state/rhumb/member""")
    fleet.kill("us-east-rhumb")  # a change of the trusted CAs needs a restart
    machines.start("us-east")
    eventually(fleet, lambda: machines.send(MACHINES["us-east"], NAME, "none", "llama"))
    return machines


def start_nginx(fleet: Fleet, home: Path) -> None:
    config = find(r"```nginx\n(.*?)```", PAGE.read_text())[1]
    for host in re.findall(r"server (\S+):8000", config):
        shell(f"ip address add {host} dev lo")
        fleet.start(f"pod-{host}", fleet.rhumb, "pod", "--listen", f"{host}:8000", "--metrics-listen", "")
        fleet.wait_for(f"http://{host}:8000/v2/health/ready")
    whole = f"user root; pid {home}/nginx.pid; events {{}} http {{ access_log off; {config} }}"
    (home / "nginx.conf").write_text(whole)
    (home / "share.conf").write_text("split_clients $request_id $to_rhumb { * 0; }")
    shell("mount -t tmpfs none /var/lib/nginx")
    fleet.start("nginx", "nginx", "-e", "stderr", "-c", home / "nginx.conf", "-g", "daemon off; error_log stderr;")


def start_dns(fleet: Fleet, home: Path) -> None:
    Route53(home / "change.json")
    records = f"{NAME}. 60 IN NS route53.\nroute53. 60 IN A {ROUTE53}\nold.example.com. 60 IN A {NGINX}\n"
    start_resolver(fleet, records + (home / "fleet/dns/delegation.zone").read_text())


def main() -> None:
    isolate()
    with open_fleet(ROOT / "bin/rhumb", "migration") as fleet:
        terminal = start_fleet(fleet).terminals["us-east"]
        shell(f"ip address add {NGINX} dev lo; ip address add {ROUTE53} dev lo")
        start_nginx(fleet, terminal.home)
        start_dns(fleet, terminal.home)
        client = Client(terminal.home / "ca.crt")
        eventually(fleet, lambda: client.is_served_by_rhumb(OLD_KEY))
        terminal.run(Step("", 'nginx() { command nginx -e stderr -c ~/nginx.conf "$@"; }'))
        terminal.run(Step("", 'aws() { echo "${@: -1}" > change.json; }; export CURL_CA_BUNDLE=ca.crt'))
        unchecked = dict(SHARES)
        for step in read_steps(PAGE):
            if step.section in TRITON_SECTIONS:
                continue
            terminal.run(step)
            for text in [text for text in unchecked if text in step.command]:
                client.expect_share(fleet, unchecked.pop(text))
        if unchecked:
            raise Failure(f"the page has no command with {list(unchecked)}")
    print("ok: the name moved to Rhumb and back, through NGINX and through DNS")


if __name__ == "__main__":
    main()
