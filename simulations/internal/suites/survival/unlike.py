"""Regions that differ in their pods' number, size and speed, with an adapter that runs in only one of them."""

import random
import sys
import time
from typing import Any

from harness.fleet import POD_PORT, Fleet
from suites.survival.clients import percentile
from suites.survival.engines import CHAT_FLAGS, Engine, chat
from suites.survival.scenario import Scenario, advised_commands, require
from suites.survival.site import DIRECTOR, EXIT_CODES, REGIONS

PODS = (4, 1, 2)
SLOTS = {"east": 8, "north": 20, "west": 7}
SLOWDOWN = {"east": 0.8, "north": 1.5, "west": 1}
ADAPTER = "legal"
ADAPTER_SHARE = 1 / 3
# The adapter is not in the largest region, whose loss therefore leaves all requests to the others.
FIRST_COPY, SECOND_COPY = "west", "north"
FIRST_LINES = 5
OFF_PEAK_SHARE = 0.5


def chat_or_adapter(rng: random.Random) -> dict[str, Any]:
    return chat(rng) | ({"model": ADAPTER} if rng.random() < ADAPTER_SHARE else {})


class UnlikeScenario(Scenario):
    def __init__(self, fleet: Fleet, share: float) -> None:
        self.copies = {FIRST_COPY}
        slots = max(SLOTS.values())
        engine = Engine("chat", "/v1/chat/completions", chat_or_adapter, self.start_pod, slots, PODS, True, CHAT_FLAGS)
        super().__init__(fleet, engine, share)
        DIRECTOR.wait_for_routes(fleet, ADAPTER, len(self.copies))
        self.flags = ("--accept", ADAPTER)

    def start_pod(self, fleet: Fleet, name: str, host: str) -> dict[str, Any]:
        region = name.partition("-")[0]
        adapters = [ADAPTER] if region in self.copies else []
        kind = (str(SLOTS[region]), str(SLOWDOWN[region]))
        fleet.start(name, sys.executable, "-m", "suites.survival.unlike_pod", host, *kind, *adapters)
        return {"name": name, "openai": f"{host}:{POD_PORT}", "models": ["chat"]}

    def single_copy(self) -> str:
        """Unless it is accepted, the adapter decides the verdict and opens the report."""
        opening = " ".join(self.site.drill("run", "q1.yaml").splitlines()[:FIRST_LINES])
        require(opening.startswith("The fleet does not") and ADAPTER in opening, f"the report begins: {opening}")
        copies = [(copy["name"], copy["region"], copy.get("accepted")) for copy in self.answer.get("single_copies", [])]
        require(copies == [(ADAPTER, FIRST_COPY, True)], f"with --accept, the single copies are {copies}")
        what_if = self.site.what_if(FIRST_COPY, ADAPTER)
        return require(what_if == "fails", f"the drill fails, and names {ADAPTER}; What if: {what_if}")

    def prove(self) -> str:
        """The report's own commands make the verdict definite, while users are served within the objective."""
        if self.answer["verdict"] != "unproven":
            return f"the peak left no need for advice; {super().prove()}"
        script = "\n".join(advised_commands(self.answer))
        require(bool(script), "the verdict is unproven, and its advice has no command")
        began = time.time()
        with self.clients.sending(OFF_PEAK_SHARE * self.rate):
            self.site.run("sh", "-c", script, statuses=EXIT_CODES.values())
        p99 = percentile(self.clients.between(began, time.time()), 99)
        detail = f"users' p99 during the advised test {p99:.2f} s; {self.require_proof()}"
        return require(p99 < self.plan["ttft_p99_bound_seconds"], detail)

    def game_day(self) -> str:
        """A game day also leaves the peak unchanged."""
        detail = super().game_day()
        self.require_same_peak()
        return detail

    def second_copy(self) -> str:
        """With the adapter in a second region, the whole fleet is judged and sized."""
        self.copies.add(SECOND_COPY)
        self.flags = ()
        self.site.resize(PODS)
        DIRECTOR.wait_for_routes(self.site.fleet, ADAPTER, len(self.copies))
        detail = self.require_proof()
        require("single_copies" not in self.answer, f"there is a single copy: {self.answer.get('single_copies')}")
        return detail

    def sized(self, region: str = "") -> str:
        """With the needed pods, the loss of a region meets the objective. By default it is the strongest other one."""
        pods = {found["region"]: found["pods_needed"] for found in self.plan["regions"]}
        others = [name for name in REGIONS if name != FIRST_COPY]
        region = region or max(others, key=lambda name: pods[name] * SLOTS[name] / SLOWDOWN[name])
        counts = [pods[name] for name in REGIONS]
        self.site.resize(counts)
        live, waits, _ = self.lose(region)
        bound = self.plan["ttft_p99_bound_seconds"]
        detail = f"{counts} pods without {region}: p99 {percentile(waits, 99):.2f} s, bound {bound} s"
        return require(live == "survives", detail)
