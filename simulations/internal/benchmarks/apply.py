"""Measures how long rhumb apply takes to put a file of keys into effect in three regions.

The fleet is that of docs/tutorial-fleet.md, with a director in each region, in network namespaces. Every key has a
team, a model, a limit and the hash of an existing token, which is the most work for one key.
"""

import argparse
import hashlib
import json
import subprocess
import time
from pathlib import Path

from benchmarks.idle_fleet import Machine, Shape, network, plan_machines, start
from harness.fleet import ROOT, Failure, open_fleet
from harness.machines import isolate

GOAL_KEYS = 10_000
GOAL_SECONDS = 30
GOAL_REVOCATION_SECONDS = 5
TEAMS = 100


def access_file(keys: int) -> str:
    lines = ["teams:", *(f"- name: team-{n}" for n in range(TEAMS)), "keys:"]
    for n in range(keys):
        digest = hashlib.sha256(f"sk-{n}".encode()).hexdigest()
        settings = f"team: team-{n % TEAMS}, models: [model-1], limits: {{tokens_per_day: 5M}}"
        lines.append(f"- {{id: key-{n}, sha256: {digest}, {settings}}}")
    return "\n".join(lines)


def timed(operator: Machine, *args: str, text: str = "") -> tuple[float, str]:
    began = time.monotonic()
    done = subprocess.run(operator.command(*args), input=text, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise Failure(done.stderr)
    return time.monotonic() - began, done.stdout


def apply(machines: list[Machine], text: str, changes: int) -> float:
    seconds, output = timed(machines[0], "apply", "-", "--wait", "10m", "-o", "json", text=text)
    report = json.loads(output)
    states = [agent["state"] for agent in report["fleet"]["agents"]]
    if len(report["changes"]) != changes or states != ["applied"] * len(machines):
        raise Failure(f"{len(report['changes'])} changes, want {changes}; the agents: {states}")
    return seconds


def status_of(machine: Machine, token: str) -> int:
    curl = ["curl", "-sk", "--noproxy", "*", "-o", "/dev/null", "-w", "%{http_code}", "-H", f"X-Api-Key: {token}"]
    return int(subprocess.check_output([*curl, f"https://{machine.address}/v1/models"]))


def revoke_one(machines: list[Machine]) -> float:
    """Returns the time until all regions have confirmed a revocation."""
    seconds, _ = timed(machines[0], "keys", "revoke", "key-0", "--wait", "10m")
    if (statuses := [status_of(machine, "sk-0") for machine in machines]) != [401] * len(machines):
        raise Failure(f"the revoked token gets {statuses}")
    return seconds


def measure(machines: list[Machine], keys: int) -> None:
    first = apply(machines, access_file(keys), keys + TEAMS)
    for machine in machines:
        statuses = [status_of(machine, f"sk-{n}") for n in (0, keys - 1, keys)]
        if statuses != [200, 200, 401]:
            raise Failure(f"{machine.name} responds to the first, the last and an unknown token with {statuses}")
    export, text = timed(machines[0], "export")
    again = apply(machines, text, 0)
    revocation = revoke_one(machines)
    print(f"| {keys:,} | {first:.1f} s | {again:.1f} s | {export:.1f} s | {revocation:.1f} s |", flush=True)
    if keys <= GOAL_KEYS and revocation >= GOAL_REVOCATION_SECONDS:
        raise Failure(f"among {keys:,} keys, a revocation must take less than {GOAL_REVOCATION_SECONDS} s")
    if keys <= GOAL_KEYS and first >= GOAL_SECONDS:
        raise Failure(f"{keys:,} keys must take less than {GOAL_SECONDS} s")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--keys", type=int, nargs="+", default=[GOAL_KEYS, 10 * GOAL_KEYS], help="the sizes to measure")
    parser.add_argument("--rhumb", type=Path, default=ROOT / "bin/rhumb", help="the binary to measure")
    args = parser.parse_args()
    isolate()
    print("| Keys | First run | Run without changes | Export | Revocation |\n|--:|--:|--:|--:|--:|", flush=True)
    for keys in args.keys:
        with open_fleet(args.rhumb, "apply") as fleet:
            machines = plan_machines(fleet, Shape())
            with network(fleet, machines):
                start(fleet, machines, Shape())
                measure(machines, keys)


if __name__ == "__main__":
    main()
