"""Counts the new requests that the openai SDKs lose with their defaults when a region is killed, for each remedy."""

import argparse
import time
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

from harness import resolver
from harness.fleet import POD_PORT, ROOT, ZONE, Failure, Fleet, http_url, open_fleet
from suites.sdk_settings.timeouts import SDKS, Client, enter_namespaces, nearest_zone, start_regions, use_resolver, wait

# Nearest to the clients first. All but the last are killed in turn.
REGIONS = {
    "eu-west": "aws/eu-west-1",
    "eu-central": "aws/eu-central-1",
    "us-east": "aws/us-east-1",
    "ap-northeast": "aws/ap-northeast-1",
}
MODEL = "llama"
STOCK_SDKS = [sdk for sdk in SDKS if sdk.name in ("openai 3.x", "openai for Node", "openai-go")]
REQUESTS_PER_SECOND = 4
WARM_UP_SECONDS = 2
OUTAGE_SECONDS = 10


@dataclass(frozen=True)
class Remedy:
    name: str
    ttl: int
    host: str = MODEL  # in the zone; empty for rhumb connect
    lossless: bool = False  # docs/clients.md says that no new request fails


REMEDIES = [
    Remedy("none", ttl=5),
    Remedy("answers: 2", ttl=5, host="two"),
    Remedy("rhumb connect", ttl=5, host="", lossless=True),
    Remedy("ttl: 1s", ttl=1),
    Remedy("ttl: 0s", ttl=0, lossless=True),
]


def start(fleet: Fleet, ttl: int) -> str:
    """Starts the regions in front of one simulated pod, and returns the URL of rhumb connect."""
    pod = f"{fleet.host(2, 1)}:{POD_PORT}"
    fleet.start(
        "pod",
        *(fleet.rhumb, "pod", f"--model={MODEL}", "--slots=64", f"--openai={pod}"),
        *(f"--listen={fleet.host(2, 2)}:{POD_PORT}", "--grpc=", "--metrics-listen="),
    )
    zone = nearest_zone(REGIONS, [MODEL])
    zone["ttl"] = f"{ttl}s"
    zone["names"].append({"name": "two", "model": MODEL, "answers": 2})
    fleet.start_directors(1, zone, location="endpoint")
    start_regions(fleet, REGIONS, [MODEL], [{"name": "pod", "models": [MODEL], "openai": pod}])
    address = f"127.0.0.1:{POD_PORT}"
    fleet.start("connect", fleet.rhumb, "connect", http_url(fleet.directors[0]), "--listen", address)
    fleet.wait_for(f"http://{address}/v2/health/ready")
    return f"http://{address}"


def count_failures(urls: dict[Client, str], seconds: int) -> Counter[Client]:
    """Sends new requests from every client at a steady rate, and counts those that fail."""
    sent = []
    for _ in range(seconds * REQUESTS_PER_SECOND):
        sent += [(client, client.send_to(url)) for client, url in urls.items()]
        time.sleep(1 / REQUESTS_PER_SECOND)
    wait(request.ended for _, request in sent)
    return Counter(client for client, request in sent if request.error or not request.ended.is_set())


def kill_regions(fleet: Fleet, cache: resolver.Server, urls: dict[Client, str]) -> Counter[Client]:
    """Kills one region after another, each just after its address was cached, and counts the failed requests."""
    failures: Counter[Client] = Counter()
    for region in list(REGIONS)[:-1]:
        if failed := count_failures(urls, WARM_UP_SECONDS):
            raise Failure(f"requests failed before {region} was killed: {[client.name for client in failed]}")
        cache.refresh(f"{host}.{ZONE}" for host in (MODEL, "two"))
        fleet.kill(f"{region}-agent-1")
        failures += count_failures(urls, OUTAGE_SECONDS)
    return failures


def measure(rhumb: Path, remedy: Remedy) -> list[int]:
    """Returns each SDK's failed requests."""
    with open_fleet(rhumb, "stock-sdks") as fleet:
        connect, cache = start(fleet, remedy.ttl), use_resolver(fleet)
        url = http_url(f"{remedy.host}.{ZONE}") if remedy.host else connect
        clients = [Client(sdk, False, fleet.key) for sdk in STOCK_SDKS]
        for client in clients:
            fleet.cleanups.callback(client.process.kill)
        failures = kill_regions(fleet, cache, dict.fromkeys(clients, url))
        return [failures[client] for client in clients]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rhumb", type=Path, default=ROOT / "bin/rhumb", help="the binary to test")
    parser.add_argument("--remedy", action="append", choices=[r.name for r in REMEDIES], help="may be repeated")
    args = parser.parse_args()
    enter_namespaces()

    print(f"Failed requests per killed region, at {REQUESTS_PER_SECOND} a second")
    print(f"{'remedy':<16}" + "".join(f"{sdk.name:>18}" for sdk in STOCK_SDKS))
    lossy = []
    for remedy in REMEDIES:
        if remedy.name in (args.remedy or [remedy.name]):
            failures = measure(args.rhumb, remedy)
            print(f"{remedy.name:<16}" + "".join(f"{n / (len(REGIONS) - 1):>18.1f}" for n in failures), flush=True)
            if remedy.lossless and any(failures):
                lossy.append(remedy.name)
    if lossy:
        raise SystemExit(f"new requests failed with {' and '.join(lossy)}")
    print("\nPASS")


if __name__ == "__main__":
    main()
