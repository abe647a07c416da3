"""Has a fleet obtain its certificates while no model is loaded and one of two directors is cut off from gossip.

The network is that of three_machines.py. Pebble requires external account binding. It checks no CAA records and
asks one resolver, so a validator stands in between and adds the rules of Boulder, Let's Encrypt's server.
"""

import base64
import functools
import os
import re
import socketserver
import threading
from concurrent.futures import ThreadPoolExecutor

import dns.exception
import dns.message
import dns.name
import dns.query
import dns.rcode
import dns.rdatatype
import dns.rrset

from harness.fleet import ROOT, Failure, Fleet, open_fleet
from harness.machines import MACHINES, SERVICES, ZONE, build_network, isolate, shell, start_resolver
from harness.pages import Step, Terminal
from harness.retrying import eventually
from tutorials.three_machines import serials, start_authority

VALIDATOR_PORT = 5300
PERSPECTIVES = range(5301, 5305)  # each is the port of an unbound with its own cache
LARGEST_RESPONSE = 4096
ISSUER = "acme.example.com"
MAC_KEY = base64.urlsafe_b64encode(os.urandom(32)).decode().rstrip("=")
UNSERVED = "big.eu"  # a name that the wildcard does not cover, and whose model no region has


def lookup(name: dns.name.Name, kind: str, port: int) -> list[dns.rrset.RRset]:
    try:
        response = dns.query.tcp(dns.message.make_query(name, kind), SERVICES, timeout=10, port=port)
    except (OSError, EOFError, dns.exception.DNSException) as error:
        raise Failure(f"{kind} at {name} from port {port}: {error}") from error
    if response.rcode() not in (dns.rcode.NOERROR, dns.rcode.NXDOMAIN):
        raise Failure(f"{dns.rcode.to_text(response.rcode())} for {kind} at {name}")
    if len(response.to_wire()) > LARGEST_RESPONSE:
        raise Failure(f"the response for {kind} at {name} is too large")
    return list(response.answer)


def check_caa(name: dns.name.Name, port: int) -> None:
    """Climbs to the closest CAA records, which the parent zone has. An error on the way is a refusal."""
    while not (found := lookup(name, "CAA", port)):
        name = name.parent()
    if not any(record.tag == b"issue" and record.value == ISSUER.encode() for record in found[-1]):
        raise Failure(f"the CAA records of {name} do not allow {ISSUER}")


def validate(challenge: dns.name.Name, port: int) -> dns.rrset.RRset:
    """Returns the challenge's records as one perspective sees them."""
    if not (found := lookup(challenge, "TXT", port)):
        raise Failure(f"a director denies {challenge}")
    check_caa(challenge.parent(), port)
    return found[-1]


class Validator(socketserver.ThreadingTCPServer):
    """Gives pebble the values that every perspective sees."""

    daemon_threads = True
    request_queue_size = 100

    def __init__(self) -> None:
        super().__init__((SERVICES, VALIDATOR_PORT), Query)
        self.proved: set[str] = set()
        self.refusals: set[str] = set()
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Query(socketserver.BaseRequestHandler):
    server: Validator

    def handle(self) -> None:
        query, _ = dns.query.receive_tcp(self.request)
        question = query.question[0]
        response = dns.message.make_response(query)
        try:
            if question.rdtype == dns.rdatatype.TXT:
                with ThreadPoolExecutor() as pool:
                    common, *others = pool.map(functools.partial(validate, question.name), PERSPECTIVES)
                for seen in others:
                    common.intersection_update(seen)
                response.answer = [common]
                self.server.proved.add(question.name.parent().to_text(omit_final_dot=True))
        except Failure as error:
            self.server.refusals.add(str(error))
            response.set_rcode(dns.rcode.SERVFAIL)
        dns.query.send_tcp(self.request, response)


def join(terminal: Terminal, command: str) -> None:
    """Joins a machine whose engine is not running, and adds the binding, a profile and a name to its daemons."""
    terminal.run(Step("", f"{command} --backend http://localhost:8080"))
    member = terminal.home / ".local/state/rhumb/member"
    (member / "eab.key").write_text(MAC_KEY)
    for file in (member / "agent.yaml", member / "director.yaml"):
        text = file.read_text().replace("acme: {", "acme: {eab_key_id: fleet, eab_key_file: eab.key, profile: day, ")
        file.write_text(text.replace("\nzone:\n", f"\nzone:\n  names: [{{name: {UNSERVED}, model: big}}]\n"))


def obtain(fleet: Fleet, validator: Validator, name: str, terminal: Terminal, parent: str) -> None:
    """Starts a machine, and requires that it gets its certificates without a refusal."""
    resolvers = [start_resolver(fleet, parent, port) for port in PERSPECTIVES]
    validator.proved.clear()
    terminal.run(Step("", "rhumb run &"))
    eventually(fleet, lambda: validator.refusals or serials([name]))
    if validator.refusals:
        raise Failure(f"the orders of {name} were refused: {sorted(validator.refusals)}")
    if not {ZONE, f"{UNSERVED}.{ZONE}", f"route.{ZONE}"} <= validator.proved:
        raise Failure(f"{name} proved only {sorted(validator.proved)}")
    print(f"{name} proved {len(validator.proved)} names to {len(resolvers)} resolvers")
    fleet.kill(*resolvers)


def require_denial() -> None:
    """Fails until the director in tokyo takes its own view of the fleet to be complete."""
    query = dns.message.make_query(f"us-east.region.{ZONE}", "A")
    if dns.query.tcp(query, MACHINES["tokyo"], timeout=10).rcode() != dns.rcode.NXDOMAIN:
        raise Failure("the director that is cut off does not deny the other region")


def main() -> None:
    isolate()
    with open_fleet(ROOT / "bin/rhumb", "certificates") as fleet:
        build_network(fleet)
        validator = Validator()
        bundle = start_authority(
            fleet,
            VALIDATOR_PORT,
            externalAccountBindingRequired=True,
            externalAccountMACKeys={"fleet": MAC_KEY},
            profiles={"day": {"description": "one day", "validityPeriod": 86400}},
        )
        os.environ["SSL_CERT_FILE"] = str(bundle)
        init = f"rhumb init --zone {ZONE} --acme https://{ISSUER}/dir --invite"
        terminals = {}
        for name, location in {"us-east": "aws/us-east-1", "tokyo": "aws/ap-northeast-1"}.items():
            terminals[name] = Terminal(fleet, name, ("ip", "netns", "exec", name), {"SSL_CERT_FILE": str(bundle)})
            init += f" --region {name},location={location},address={MACHINES[name]}"
            init += f" --director ns{len(terminals)},region={name}"
        invitations = terminals["us-east"].run(Step("", init + " &", ["Each works once…"]))
        for command, name in re.findall(r"(rhumb join (\S+)@\S+)", invitations):
            join(terminals[name], command)
        parent = (terminals["us-east"].home / "fleet/dns/delegation.zone").read_text()
        parent += f'example.com. 60 IN CAA 0 issue "{ISSUER}"\n'
        start_resolver(fleet, parent)

        shell("echo 0 >/proc/sys/net/ipv4/ip_forward")  # the machines still reach the resolvers and the authority
        # Pebble waits 2 s for an answer, too little for a resolver to give up on a director that has not started.
        obtain(fleet, validator, "tokyo", terminals["tokyo"], re.sub(r".*\bns1\..*\n", "", parent))
        eventually(fleet, require_denial)
        obtain(fleet, validator, "us-east", terminals["us-east"], parent)
        require_denial()
    print("ok: four certificates, with no model and no gossip between the directors")


if __name__ == "__main__":
    main()
