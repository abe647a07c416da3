"""Runs docs/tutorial-one-machine.md on llama-server, and reads the dashboard in Chromium.

Run it in a network namespace of its own, because the page uses default ports.
"""

import os
import re
import socketserver
import subprocess
import threading
from urllib.parse import urljoin, urlsplit

import dns.message
import dns.query
import dns.rdatatype
import dns.rrset

from harness.fleet import ROOT, TOOLS, Failure, Fleet, admin_tokens, get_json, open_fleet
from harness.machines import SERVICES
from harness.pages import Step, Terminal, read_steps
from tutorials.three_machines import start_authority

PAGE = ROOT / "docs/tutorial-one-machine.md"
FIRST_SECTION = "Serve a request"
SERVICE_SECTION = "Make it a service"  # it needs systemd, so make suite NAME=guest runs it
MOST_COMMANDS = 3
CERTIFICATE_SECONDS = 30


def find(pattern: str, text: str) -> re.Match[str]:
    if not (match := re.search(pattern, text, re.DOTALL)):
        raise Failure(f"{pattern} is not in:\n{text}")
    return match


def rendered_text(fleet: Fleet, url: str) -> str:
    """Returns the text of a page after its scripts have run for a while."""
    flags = ["--headless", "--no-sandbox", "--disable-gpu", f"--user-data-dir={fleet.folder / 'chromium'}"]
    # The dashboard's event stream never ends, so the page is read at a timeout.
    flags += ["--virtual-time-budget=60000", "--timeout=5000", "--dump-dom"]
    browser = os.environ.get("CHROMIUM", "chromium")
    html = subprocess.check_output([browser, *flags, url], stderr=subprocess.DEVNULL, text=True, timeout=120)
    return " ".join(re.sub(r"<[^>]*>", " ", html).split())


class Resolver(socketserver.BaseRequestHandler):
    """Tells the authority that every host name leads to this machine."""

    def handle(self) -> None:
        query, _ = dns.query.receive_tcp(self.request)
        question, response = query.question[0], dns.message.make_response(query)
        if question.rdtype == dns.rdatatype.A:
            response.answer = [dns.rrset.from_text(question.name, 60, "IN", "A", "127.0.0.1")]
        dns.query.send_tcp(self.request, response)


def serve_https(fleet: Fleet, page: str) -> None:
    """Starts a gateway with the page's settings for HTTPS, and requires a renewal without a failed request."""
    subprocess.check_call(["ip", "address", "add", SERVICES, "dev", "lo"])
    with socketserver.ThreadingTCPServer((SERVICES, 53), Resolver) as resolver:
        threading.Thread(target=resolver.serve_forever, daemon=True).start()
        profiles = {"default": {"description": "short", "validityPeriod": CERTIFICATE_SECONDS}}
        bundle = start_authority(fleet, listenAddress=f"{SERVICES}:14000", tlsPort=443, profiles=profiles)
        settings = find(r"```yaml\n(agent:\n.*?acme:.*?)```", page)[1]
        host = find(r"hosts: \[(.*?)\]", settings)[1]
        terminal = Terminal(fleet, "https", environment={"SSL_CERT_FILE": str(bundle)})
        (terminal.home / "serve.yaml").write_text(re.sub(r'https://[^"]*', f"https://{SERVICES}:14000/dir", settings))
        terminal.run(Step("", "KEY=$(rhumb keys create alice)"))
        serve = "rhumb serve --config serve.yaml --backend http://localhost:8080 &"
        terminal.run(Step("", serve, [f"Ready at https://{host}:443. Try:"]))
        curl = f"curl -fsS --cacert {bundle} --resolve {host}:443:127.0.0.1 -o /dev/null -w '%{{certs}}'"
        serial = f"{curl} -H \"Authorization: Bearer $KEY\" https://{host}/v1/models | grep -m1 'Serial Number'"
        terminal.run(Step("", f"until first=$({serial}); do sleep 0.2; done"))
        terminal.run(Step("", f'while next=$({serial}) && [ "$next" = "$first" ]; do sleep 0.2; done'))
        terminal.run(Step("", '[ -n "$next" ] && [ "$next" != "$first" ]'))
        resolver.shutdown()


def main() -> None:
    page, steps = PAGE.read_text(), read_steps(PAGE)
    first = [step for step in steps if step.section == FIRST_SECTION]
    subprocess.check_call(["ip", "link", "set", "lo", "up"])
    with open_fleet(ROOT / "bin/rhumb", "tutorial-one-machine") as fleet:
        if first != steps[: len(first)] or len(first) > MOST_COMMANDS:
            raise Failure(f"the page must reach its goal with its first {MOST_COMMANDS} commands")
        engine = find(r"`llama-server ([^`]*)`", page)[1].replace("smol.gguf", str(TOOLS / "model/smol.gguf"))
        fleet.start("llama", TOOLS / "llama-server/bin/llama-server", *engine.split(), "--threads", "1")
        fleet.wait_for("http://localhost:8080/health")

        terminal = Terminal(fleet, "user")
        response = [terminal.run(step) for step in first][-1]
        tokens = find(r'"total_tokens":(\d+)', response)[1]
        # Without a terminal, rhumb serve names the token's file instead of adding the token to the link.
        dashboard = find(r"See (http://[\d.:]*)", page)[1]
        (token,) = admin_tokens(urlsplit(dashboard).netloc)
        fleet.wait_for(urljoin(dashboard, "/api/v1/usage"), lambda report: bool(report["rows"]))
        find(f"1 request, {tokens} tokens.* alice smol ", rendered_text(fleet, f"{dashboard}/#/usage?token={token}"))
        print(f"Chromium shows 1 request and {tokens} tokens for alice")
        if problems := get_json(urljoin(dashboard, "/api/v1/overview"))["attention"]:
            raise Failure(f"the dashboard reports problems: {problems}")
        for step in steps[len(first) :]:
            if step.section != SERVICE_SECTION:
                terminal.run(step)

        # The limit is enforced.
        small = "export OPENAI_API_KEY=$(rhumb keys create small --tokens-per-day 1)"
        terminal.run(Step("", small))
        refused = f"until {first[-1].command} | grep 'tokens per day'; do sleep 0.2; done"
        terminal.run(Step("", refused))
        serve_https(fleet, page)
    print(f"ok: {len(first)} commands and no edited file, and HTTPS that renews itself")


if __name__ == "__main__":
    main()
