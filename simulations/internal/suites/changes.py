"""Changes the keys and routes of a fleet of processes, and measures when each region follows."""

import argparse
import collections
import hashlib
import re
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness.fleet import ROOT, Failure, open_fleet
from harness.joined import Machines
from harness.machines import MACHINES, isolate
from harness.retrying import eventually

REVOCATION_SECONDS = 2
HEALING_SECONDS = 5
LARGE_SET_SECONDS = 5
PARTITION_SECONDS = 30  # long enough for links to close and members to count as dead
MANY_KEYS = 100_000
REGIONS = list(MACHINES)


def expect_status(machines: Machines, regions: list[str], token: str, want: int) -> None:
    for name in regions:
        if (status := machines.generate(name, token, "v1")[0]) != want:
            raise Failure(f"{name} responded with {status}, want {want}")


def expect_refusal(machines: Machines, regions: list[str], token: str, began: float, limit: float, what: str) -> None:
    """Waits until the regions refuse a token, at most until limit seconds after began."""
    waiting = regions
    while waiting and time.monotonic() < began + limit:
        waiting = [name for name in waiting if machines.generate(name, token, "v1")[0] != 401]
    if (took := time.monotonic() - began) > limit:
        raise Failure(f"{what} took more than {limit} s; still accepted in {waiting}")
    print(f"{what}: refused in {', '.join(regions)} after {took:.2f} s", flush=True)


def revoke(machines: Machines, key: str, token: str, regions: list[str], limit: float) -> None:
    """Measures a revocation from the start of the command."""
    expect_status(machines, REGIONS, token, 200)
    began = time.monotonic()
    machines.rhumb("us-east", "keys", "revoke", key, "--wait", "0")
    expect_refusal(machines, regions, token, began, limit, f"revocation of {key}")


def revoke_in_partition(machines: Machines) -> str:
    token = machines.rhumb("us-east", "keys", "create", "partitioned")
    machines.partition("tokyo", cut=True)
    time.sleep(PARTITION_SECONDS)
    revoke(machines, "partitioned", token, ["us-east", "eu-west"], REVOCATION_SECONDS)
    if not re.search(r"tokyo/\S+ +unreachable", report := machines.rhumb("us-east", "changes")):
        raise Failure(f"tokyo is not reported as unreachable:\n{report}")
    expect_status(machines, ["tokyo"], token, 200)
    began = time.monotonic()
    machines.partition("tokyo", cut=False)
    expect_refusal(machines, ["tokyo"], token, began, HEALING_SECONDS, "healing")
    return token


def restart_all(machines: Machines, revoked: list[str], valid: str) -> None:
    """Kills every member. Tokyo returns cut off, so it has only its own disk."""
    machines.fleet.kill(*(f"{name}-rhumb" for name in REGIONS))
    machines.partition("tokyo", cut=True)
    for name in REGIONS:
        machines.start(name)
    for name in REGIONS:
        for token in revoked:
            deadline = time.monotonic() + 60
            while True:
                try:
                    expect_status(machines, [name], token, 401)  # the very first response counts
                    break
                except ConnectionRefusedError:
                    if time.monotonic() > deadline:
                        raise
                    time.sleep(0.02)
    eventually(machines.fleet, lambda: expect_status(machines, REGIONS, valid, 200))
    machines.partition("tokyo", cut=False)
    machines.wait_until_ready(REGIONS)
    print(f"restart of every member: {len(revoked)} revoked keys are refused from the first response on", flush=True)


def roll_out(machines: Machines, token: str) -> None:
    machines.rhumb("us-east", "routes", "set", "chat", "v1")
    done = threading.Event()

    def load(region: str) -> list[tuple[int, str]]:
        results = []
        while not done.is_set():
            results.append(machines.generate(region, token, "chat"))
        return results

    with ThreadPoolExecutor(4 * len(REGIONS)) as pool:
        clients = [pool.submit(load, region) for region in 4 * REGIONS]
        try:
            for share in (0, 1, 10, 50, 90, 100):
                machines.rhumb("us-east", "routes", "set", "chat", f"v1={100 - share}", f"v2={share}")
                time.sleep(2)
        finally:
            done.set()
    results = [client.result() for client in clients]
    counts = collections.Counter(result for each in results for result in each)
    if counts.keys() != {(200, "v1"), (200, "v2")} or any((r[0][1], r[-1][1]) != ("v1", "v2") for r in results):
        raise Failure(f"the rollout's responses were {dict(counts)}")
    print(f"rollout: {counts[200, 'v1']} requests on v1, {counts[200, 'v2']} on v2, none failed", flush=True)


def revoke_among_many(machines: Machines) -> None:
    file = machines.keys / "many.yaml"  # beside the fleet's pepper
    entries = (f'- {{id: k{n}, hash: "{hashlib.sha256(str(n).encode()).hexdigest()}"}}\n' for n in range(MANY_KEYS))
    file.write_text("keys:\n" + "".join(entries))
    began = time.monotonic()
    print(machines.rhumb("us-east", "keys", "import", str(file), "--wait", "5m"))
    status = Path(f"/proc/{machines.fleet.processes['tokyo-rhumb'].pid}/status").read_text()
    print(f"import: {time.monotonic() - began:.0f} s; an agent has", *re.findall(r"VmRSS:\s*(.*)", status), flush=True)
    token = machines.rhumb("us-east", "keys", "create", "one-of-many")
    revoke(machines, "one-of-many", token, REGIONS, LARGE_SET_SECONDS)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--routed", action="store_true", help="agents gossip directly instead of through links")
    parser.add_argument("--many-keys", action="store_true", help=f"finish with a revocation among {MANY_KEYS} keys")
    options = parser.parse_args()
    isolate()
    with open_fleet(ROOT / "bin/rhumb", "changes") as fleet:
        machines = Machines(fleet)
        for name in REGIONS:
            machines.start_pod(name, 8000, "v1", "v2")
        machines.join(REGIONS, *(["--routed"] if options.routed else []))
        valid = machines.rhumb("us-east", "keys", "create", "team")
        from_file = (machines.keys / "api.token").read_text().strip()
        revoke(machines, "default", from_file, REGIONS, REVOCATION_SECONDS)
        restart_all(machines, [from_file, revoke_in_partition(machines)], valid)
        roll_out(machines, valid)
        if options.many_keys:
            revoke_among_many(machines)
    print("ok")


if __name__ == "__main__":
    main()
