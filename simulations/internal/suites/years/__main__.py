"""Moves the clock of live fleets through twenty years. Each scenario has its own network and clock."""

import argparse
import os
import subprocess
import sys
import time
from collections.abc import Callable

from harness.fleet import Failure, Fleet, die_with_parent, open_fleet
from harness.machines import MACHINES, ZONE, isolate
from harness.steps import Steps
from suites.years.build import CURRENT, PREVIOUS
from suites.years.charts import ClusterChart, FleetChart
from suites.years.checks import Checks
from suites.years.clock import DAY, Clock
from suites.years.installation import EVERYWHERE, Installation, models_of
from suites.years.tutorial import Tutorial

DAYS = (366, 373, 821, 3660, 7300)
RETENTION_DAY = 373  # over a week after certificates of one year have expired
STAGGER_SECONDS = 10  # between the starts of two scenarios, since those take the most CPU time
SWEEP_SECONDS = 125  # a member drops old records in the second of its sweeps, which are a minute apart


class Scenario:
    def __init__(self, name: str, fleet: Fleet) -> None:
        self.name = name
        self.fleet = fleet
        self.clock = Clock(fleet.folder)
        self.steps = Steps(name_width=38)

    def step(self, name: str, check: Callable[[], str]) -> None:
        """Runs a check. A failure ends the scenario, because later steps build on this one."""
        self.steps.run(f"{self.name}: {name}", check)
        if not all(self.steps.passed.values()):
            raise Failure(f"{self.name}: {name}")

    def move_to_day(self, day: int) -> None:
        self.clock.move_to_day(day)
        if day == RETENTION_DAY:
            time.sleep(SWEEP_SECONDS)

    def leave_alone(self, site: Installation) -> None:
        checks = Checks(site, self.clock)
        self.step("day 0", checks.everything)
        for day in DAYS:
            self.move_to_day(day)
            self.step(f"day {day}, running", checks.everything)
            site.restart()
            self.step(f"day {day}, restarted", checks.everything)
        if site.name_servers:
            self.step(f"day {DAYS[-1]}, eviction", lambda: evict(site, checks))

    def upgrade(self, upgrade_day: int) -> None:
        """Lets the certificates of release 0.6.0 expire, and renews them on day 400."""
        site = Tutorial(self.fleet, PREVIOUS)
        checks = Checks(site, self.clock)
        self.step("day 0", checks.everything)
        for day in (364, 366, RETENTION_DAY, 400):
            if day == 366:
                self.clock.move_to(self.clock.began + 365 * DAY - 5)
                time.sleep(30)  # the certificates expire one after another
            self.move_to_day(day)
            if day == upgrade_day:
                for machine in MACHINES:
                    site.terminate(machine)
                    site.binaries[machine] = self.fleet.rhumb
                    site.start(machine)
            self.step(f"day {day}, {'upgraded' if day == upgrade_day else 'running'}", checks.service)
        site.terminate(*MACHINES)
        site.start(*MACHINES)
        self.step("day 400, rebooted", checks.service)
        self.step("day 400, failover", lambda: fail_over(site, checks))
        self.step("day 400, status", lambda: check_advice(site))
        site.join_all(["invite", *MACHINES])
        self.step("day 400, renewed", checks.everything)
        self.move_to_day(3600)
        site.restart()
        self.step("day 3600, restarted", checks.everything)


def evict(site: Installation, checks: Checks) -> str:
    files = ("--fleet=fleet/keys/fleet.pem", "--fleet-key=fleet/keys/fleet.key", "--list=fleet/keys/revoked.pem")
    site.operate("keygen", "revoke", "eu-west", *files)  # the working directory has another CA, from the harness
    site.operate("gossip", "revoke", "fleet/keys/revoked.pem")
    checks.soon(lambda: checks.expect_answers(f"{EVERYWHERE}.{ZONE}", *site.gateways.keys() - {"eu-west"}))
    return "a region with a revoked certificate leaves the answers"


def fail_over(site: Tutorial, checks: Checks) -> str:
    site.fleet.kill("eu-west-pod")
    checks.soon(lambda: checks.expect_answers(f"{EVERYWHERE}.{ZONE}", "us-east", "tokyo"))
    site.start_engine("eu-west", *models_of("eu-west"))
    checks.service()
    return "a region without pods leaves the answers, and returns"


def check_advice(site: Tutorial) -> str:
    command = site.command("us-east", "status")
    status = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False).stdout
    (site.fleet.folder / "status.log").write_text(status)
    if "of ns1 expired" not in status or "rhumb invite" not in status:
        raise Failure(f"rhumb status lacks the expiry or its remedy:\n{status}")
    return "names the expiry and rhumb invite"


SCENARIOS: dict[str, Callable[[Scenario], None]] = {
    "private-ca": lambda s: s.leave_alone(Tutorial(s.fleet, s.fleet.rhumb)),
    "acme": lambda s: s.leave_alone(Tutorial(s.fleet, s.fleet.rhumb, acme=True)),
    "fleet-chart": lambda s: s.leave_alone(FleetChart(s.fleet)),
    "cluster-chart": lambda s: s.leave_alone(ClusterChart(s.fleet)),
    "upgrade": lambda s: s.upgrade(364),
    "late-upgrade": lambda s: s.upgrade(366),
}


def run_one(name: str, previous: bool) -> None:
    isolate()
    os.environ["PATH"] += ":/usr/sbin"
    binary = PREVIOUS if previous else CURRENT
    with open_fleet(binary, f"years/{binary.parent.name}/{name}") as fleet:
        SCENARIOS[name](Scenario(name, fleet))


def run_together(names: list[str], previous: bool) -> None:
    began = time.monotonic()
    command = [sys.executable, "-m", "suites.years", *(["--previous"] if previous else []), "--scenario"]
    children = {}
    for name in names:
        children[name] = subprocess.Popen([*command, name], preexec_fn=die_with_parent)
        time.sleep(STAGGER_SECONDS)
    if failed := [name for name, child in children.items() if child.wait()]:
        sys.exit(f"\nFAIL: {', '.join(failed)}")
    print(f"\nPASS: {len(names)} scenarios, {time.monotonic() - began:.0f} s")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--scenario", action="append", choices=SCENARIOS, help="run only this one; can be repeated")
    parser.add_argument("--previous", action="store_true", help="test release 0.6.0 instead of this checkout")
    options = parser.parse_args()
    names = options.scenario or list(SCENARIOS)
    if len(names) == 1:
        run_one(names[0], options.previous)
    else:
        run_together(names, options.previous)


if __name__ == "__main__":
    main()
