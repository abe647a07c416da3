"""Runs the manual's recipes on a fleet of three machines, and checks their effects while a client sends requests."""

import collections
import http.client
import re
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from harness.fleet import ROOT, Failure, open_fleet
from harness.joined import Machines
from harness.machines import ZONE, isolate, start_resolver
from harness.pages import Step, read_steps
from harness.retrying import eventually

PAGES = [ROOT / "docs/models.md", ROOT / "docs/operating.md", ROOT / "docs/keys.md"]
FIRST_REGIONS = ["us-east", "eu-west"]
NAME = f"chat.{ZONE}"
SLOW_PROMPT = "word " * 20_000


def expect(what: str, got: object, want: object) -> None:
    if got != want:
        raise Failure(f"{what}: got {got}, want {want}")


class Recipes:
    """The fleet that the pages assume, and what each of their sections must achieve."""

    def __init__(self, machines: Machines) -> None:
        self.machines = machines
        for name in FIRST_REGIONS:
            machines.start_pod(name, 8000, "llama-1")
        for name in [*FIRST_REGIONS, "tokyo"]:
            machines.start_pod(name, 8001, "llama-2")
        machines.join(FIRST_REGIONS)
        start_resolver(machines.fleet, (machines.keys.parent / "dns/delegation.zone").read_text())
        eventually(machines.fleet, lambda: self.rhumb("routes", "set", "chat", "llama-1"))
        self.token = self.rhumb("keys", "create", "client")
        self.team_token = self.rhumb("keys", "create", "team-a")
        machines.terminals["us-east"].run(Step("", "export CURL_CA_BUNDLE=fleet/keys/tls-ca.crt"))
        machines.terminals["us-east"].run(Step("", "KEY=$(rhumb keys create reader)"))
        eventually(machines.fleet, lambda: expect("the first request", self.chat().status, 200))
        self.slow_id = self.chat(SLOW_PROMPT).getheader("X-Request-Id", "")
        self.placeholders = {"ID": self.slow_id}

    def rhumb(self, *args: str) -> str:
        return self.machines.rhumb("us-east", *args)

    def chat(self, prompt: str = "hello") -> http.client.HTTPResponse:
        return self.machines.send(NAME, NAME, self.token, "chat", prompt)

    def send_requests(self, done: threading.Event) -> collections.Counter[str]:
        """Counts the responses by status, and the other failures by their text."""
        outcomes = collections.Counter[str]()
        while not done.wait(0.1):
            try:
                outcomes[str(self.chat().status)] += 1
            except (OSError, http.client.HTTPException) as error:
                outcomes[repr(error)] += 1
        return outcomes

    def run(self, step: Step) -> str:
        """Runs a step on the machines that its comment names."""
        step.command = re.sub(r"\b(CODE|ID)\b", lambda word: self.placeholders[word[0]], step.command)
        place = step.command.partition(" # ")[2]
        output = ""
        for name in FIRST_REGIONS if place == "in each region" else [place.removeprefix("on ") or "us-east"]:
            output += self.machines.terminals[name].run(step)
        if invitation := re.search(r"rhumb join \S+/(\S+)", output):
            self.placeholders["CODE"] = invitation[1]
        return output

    def expect_responses(self, regions: list[str], token: str, model: str, want: tuple[int, str]) -> None:
        for name in regions:
            expect(f"{model} in {name}", self.machines.generate(name, token, model), want)

    def expect_gone(self, name: str) -> None:
        """Waits until the status neither lists a model or region nor warns of it."""

        def check() -> None:
            if name in (status := self.rhumb("status")):
                raise Failure(f"{name} is still in the status:\n{status}")

        eventually(self.machines.fleet, check, 30)

    def checks(self) -> dict[str, Callable[[str], None]]:
        """Returns the check of each section, which gets the output of the section's commands."""
        respond, token = self.expect_responses, self.token
        return {
            "Add a model": lambda _: respond(FIRST_REGIONS, token, "llama-2", (200, "llama-2")),
            "Roll out a version": lambda _: respond(FIRST_REGIONS, token, "chat", (200, "llama-2")),
            "Retire a model": lambda _: self.expect_gone("llama-1"),
            "Add a region": lambda _: respond(["tokyo"], token, "chat", (200, "llama-2")),
            "Drain for maintenance": lambda _: self.machines.wait_until_ready([*FIRST_REGIONS, "tokyo"]),
            "Remove a region": lambda _: self.expect_gone("tokyo"),
            "Read your own key": lambda out: expect("the key", re.findall(r'"id":"(\w+)"', out), ["reader"]),
            "Revoke a key": lambda _: respond(FIRST_REGIONS, self.team_token, "chat", (401, "chat")),
            "Find a slow request": lambda out: expect("the slowest", re.findall(r"\w{32}", out)[:1], [self.slow_id]),
        }

    def follow(self, steps: list[Step]) -> None:
        """Runs the sections in the order of their checks, because each builds on those before it."""
        checks = self.checks()
        expect("the sections with console blocks", {step.section for step in steps}, set(checks))
        for section, check in checks.items():
            check("".join(self.run(step) for step in steps if step.section == section))


def main() -> None:
    isolate()
    steps = [step for page in PAGES for step in read_steps(page)]
    with open_fleet(ROOT / "bin/rhumb", "recipes") as fleet, ThreadPoolExecutor() as pool:
        recipes = Recipes(Machines(fleet))
        done = threading.Event()
        client = pool.submit(recipes.send_requests, done)
        try:
            recipes.follow(steps)
        finally:
            done.set()
        outcomes = client.result()
        if list(outcomes) != ["200"]:
            raise Failure(f"the client got {dict(outcomes)}")
    print(f"ok: {len(steps)} commands, during which {outcomes['200']} requests succeeded and none failed")


if __name__ == "__main__":
    main()
