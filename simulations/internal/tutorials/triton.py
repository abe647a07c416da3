"""Runs the Triton sections of docs/migration.md on two real Triton servers.

Run it in a network namespace of its own, because it takes the page's addresses.
"""

import re
import subprocess

from harness.fleet import ROOT, TRITON, Failure, open_fleet
from harness.pages import Step, Terminal, read_steps
from tutorials.one_machine import find

PAGE = ROOT / "docs/migration.md"
TRITON_SECTIONS = {"Triton on a machine", "Send requests to Triton"}  # migration.py runs the others
PODS_URL = "http://127.0.0.1:8488/api/v1/pods"


def main() -> None:
    page = PAGE.read_text()
    steps = [step for step in read_steps(PAGE) if step.section in TRITON_SECTIONS]
    if missing := TRITON_SECTIONS - {step.section for step in steps}:
        raise Failure(f"the page has no commands under {sorted(missing)}")
    subprocess.check_call(["ip", "link", "set", "lo", "up"])
    with open_fleet(ROOT / "bin/rhumb", "tutorial-triton") as fleet:
        for host in re.findall(r"--backend http://([\d.]+):", page):
            subprocess.check_call(["ip", "address", "add", host, "dev", "lo"])
            fleet.start_triton(f"triton-{host}", host, ["echo"], metrics=True)
        terminal = Terminal(fleet, "user")
        (terminal.home / "client.py").write_text(find(r"```python\n(.*?)```", page)[1])
        terminal.run(Step("", f"source '{TRITON}/venv/bin/activate'"))
        for step in steps:
            terminal.run(step)
            if step.command.startswith("rhumb serve"):  # it is ready with the first pod
                fleet.wait_for(PODS_URL, lambda pods: [pod["state"] for pod in pods] == ["ready", "ready"])
    print("ok: Triton responded over HTTP and gRPC")


if __name__ == "__main__":
    main()
