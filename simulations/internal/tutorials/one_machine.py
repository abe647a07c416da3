"""Runs docs/tutorial-one-machine.md on llama-server, and reads the dashboard in Chromium.

Run it in a network namespace of its own, because the page uses default ports.
"""

import os
import re
import subprocess
from urllib.parse import urljoin, urlsplit

from harness.fleet import ROOT, TOOLS, Failure, Fleet, admin_tokens, get_json, open_fleet
from harness.pages import Step, Terminal, read_steps

PAGE = ROOT / "docs/tutorial-one-machine.md"
FIRST_SECTION = "Serve a request"
SERVICE_SECTION = "Make it a service"  # it needs systemd, so make test-guest runs it
MOST_COMMANDS = 3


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
    print(f"ok: {len(first)} commands and no edited file")


if __name__ == "__main__":
    main()
