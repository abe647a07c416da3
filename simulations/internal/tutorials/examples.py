"""Runs the examples that open the manual's pages, on simulated pods."""

import functools

from harness.fleet import ROOT, Failure, Fleet, open_fleet
from harness.joined import Machines
from harness.machines import isolate, start_resolver
from harness.pages import Step, Terminal, read_steps
from harness.retrying import eventually

REGIONS = ["us-east", "eu-west"]
# The first shows an idle fleet, and the last leaves rhumb connect running.
FLEET_PAGES = ["routing", "api", "limits", "tenants", "production", "clients"]


def run_page(fleet: Fleet, terminal: Terminal, name: str) -> None:
    steps = read_steps(ROOT / f"docs/{name}.md")
    if not steps:
        raise Failure(f"the page {name} has no example")
    for step in steps:
        if step.command.startswith(("rhumb status", "rhumb explain")):  # these show a state that may still change
            eventually(fleet, functools.partial(terminal.run, step))
        else:
            terminal.run(step)


def start_fleet(machines: Machines) -> Terminal:
    """Serves llama over OpenAI's API in each region, and returns the operator's shell with an API key in $KEY."""
    fleet = machines.fleet
    ports = ("--openai", "127.0.0.1:8000", "--listen", "127.0.0.1:0", "--metrics-listen", "")
    for name in REGIONS:
        fleet.start(f"{name}-pod", *machines.command(name, "pod", *ports))
    machines.join(REGIONS)
    start_resolver(fleet, (machines.keys.parent / "dns/delegation.zone").read_text())
    token = eventually(fleet, lambda: machines.rhumb("us-east", "keys", "create", "client"))
    terminal = machines.terminals["us-east"]
    terminal.run(Step("", f"export KEY={token} SSL_CERT_FILE={machines.keys}/tls-ca.crt"))
    terminal.run(Step("", "rhumb check fleet --model llama --wait 1m"))
    return terminal


def main() -> None:
    isolate()
    with open_fleet(ROOT / "bin/rhumb", "examples") as fleet:
        machines = Machines(fleet)
        run_page(fleet, machines.terminals["tokyo"], "failures")  # that machine is outside the fleet
        terminal = start_fleet(machines)
        for name in FLEET_PAGES:
            run_page(fleet, terminal, name)
    print(f"ok: the examples of {1 + len(FLEET_PAGES)} pages")


if __name__ == "__main__":
    main()
