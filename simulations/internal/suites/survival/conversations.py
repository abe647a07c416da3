"""Exports and sizes a fleet whose conversations fill a share of its caches, and then kills a region."""

import argparse
import contextlib
from pathlib import Path

from benchmarks.arguments import positive_number
from harness.fleet import ROOT, open_fleet
from harness.steps import Steps
from suites.caches import conversations
from suites.caches.clients import WARM_UP_SECONDS, Load
from suites.caches.engine import REGION_TOKENS
from suites.caches.sites import POD_COUNTS
from suites.survival.conversations_operator import Operator
from suites.survival.conversations_site import Objective, Site
from suites.survival.scenario import advised_commands, require
from suites.survival.site import EXIT_CODES

TRUTHS = {0.5: "survives", 0.85: "fails"}  # by fill; the loss raises it by half
PEAK_END = WARM_UP_SECONDS + 160
FILL_TOLERANCE = 0.15
# At their usual speed the pods run out of throughput at about the same load as out of memory, which would hide
# whether a verdict counts memory.
POD_SPEED = 2


class Scenario:
    def __init__(self, options: argparse.Namespace, stack: contextlib.ExitStack) -> None:
        self.options = options
        self.stack = stack
        self.truth = TRUTHS[options.fill]
        self.load = Load(conversations.sample([], options.seed), options.seed, speed=1)
        self.site = self.start("present", POD_COUNTS)
        self.operator = Operator(self.site.fleet)
        self.site.sleep_until(PEAK_END)
        self.ask()

    def start(self, name: str, pods: dict[str, int]) -> Site:
        options = self.options
        fleet = self.stack.enter_context(open_fleet(options.rhumb, f"survival-conversations-{options.fill}-{name}"))
        return self.stack.enter_context(Site(fleet, pods, options.pod_speed, self.load, options.fill).conversing())

    def ask(self) -> None:
        """Gets the verdicts. The export leaves out the warm-up, whose cold prompts would loosen the objective."""
        warm_seconds = round(self.site.clients.now()) - WARM_UP_SECONDS
        drill = self.operator.run(f"rhumb drill export --since 7d --without-time 1h/{warm_seconds}s")
        self.objective = Objective.from_drill(drill)
        self.answer = self.operator.size(drill)
        self.verdicts = {"--size": self.answer["verdict"], "What if": self.operator.what_if(self.site.victim)}

    def require_verdicts(self, *allowed: str) -> str:
        detail = "; ".join(f"{source}: {verdict}" for source, verdict in self.verdicts.items())
        reason = self.answer["models"][0].get("reason")
        return require(set(self.verdicts.values()) <= {*allowed, "close"}, f"{detail}; {reason}")

    def peak(self) -> str:
        """No verdict is wrong."""
        return self.require_verdicts(self.truth, "unproven")

    def prove(self) -> str:
        """Following the report's advice harms no user, and makes the verdicts definite."""
        if self.answer["verdict"] != "unproven":
            self.require_verdicts(self.truth)
            return "the verdicts were definite without a load test"
        steps = self.answer.get("advice", [])
        commands = advised_commands(self.answer)
        advises_size = any("cache_tokens" in advice["text"] for advice in steps)
        require(bool(commands) or advises_size, "the verdict is unproven, and the report advises no step")
        began = self.site.clients.now()
        if advises_size:
            self.site.state_cache_size()
        if commands:
            self.operator.run("\n".join(commands), EXIT_CODES.values())
        held, users = self.site.judge(self.objective, began, self.site.clients.now())
        self.ask()
        return require(held, f"{self.require_verdicts(self.truth)}; users meanwhile: {users}")

    def memory(self) -> str:
        """The report's share of the remaining caches is that of the clients' own contexts."""
        contexts = self.site.clients.window(WARM_UP_SECONDS, PEAK_END).context_tokens()
        own = contexts / ((len(POD_COUNTS) - 1) * REGION_TOKENS)
        reported = self.answer["models"][0].get("cache_fill", 0)
        detail = f"the contexts need {own:.2f} of the remaining caches, reported as {reported:.2f}"
        return require(abs(reported / own - 1) <= FILL_TOLERANCE, detail)

    def needed_pods(self) -> dict[str, int]:
        needed = {region["region"]: region.get("pods_needed") for region in self.answer["models"][0]["regions"]}
        require(all(needed.values()), f"--size names no pods: {self.answer.get('reasons')}")
        return needed

    def loss(self, site: Site, lost: float, want: str) -> str:
        """The real loss has the expected outcome, by the exported drill's objective."""
        start, end = self.objective.start, self.objective.end
        held, detail = site.judge(self.objective, lost + start, lost + end)
        live = "survives" if held else "fails"
        return require(live == want, f"{site.pods} {live} from {start:.0f} to {end:.0f} s after the loss: {detail}")

    def run(self, steps: Steps) -> None:
        name = f"conversations {self.options.fill}"
        steps.run(f"{name} peak", self.peak)
        steps.run(f"{name} prove", self.prove)
        steps.run(f"{name} memory", self.memory)
        needed = self.needed_pods()
        lost = self.site.kill_largest_region()
        sized, sized_lost = self.site, lost
        if needed != POD_COUNTS:  # a second fleet warms up during the first one's loss
            sized = self.start("sized", needed)
            sized.sleep_until(WARM_UP_SECONDS)
            sized_lost = sized.kill_largest_region()
        steps.run(f"{name} loss", lambda: self.loss(self.site, lost, self.truth))
        steps.run(f"{name} sized", lambda: self.loss(sized, sized_lost, "survives"))


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m suites.survival.conversations", description=__doc__)
    add = parser.add_argument
    add("--rhumb", type=Path, default=ROOT / "bin/rhumb", help="the binary to test")
    add("--fill", type=float, choices=TRUTHS, required=True, help="the contexts' share of the caches before the loss")
    add("--seed", type=int, default=1, help="selects the conversations")
    add("--pod-speed", type=positive_number, default=POD_SPEED, help="as a multiple of that in make suite NAME=caches")
    options = parser.parse_args()
    steps = Steps(name_width=28)
    with contextlib.ExitStack() as stack:
        Scenario(options, stack).run(steps)
    steps.finish()


if __name__ == "__main__":
    main()
