"""Sets up Prometheus for the tutorial's fleet as docs/monitoring.md says, and checks what it sees."""

import json
import re
import shutil
import urllib.parse
import urllib.request
from collections.abc import Collection
from typing import Any

from harness.fleet import ROOT, Failure, Fleet
from harness.pages import Terminal

PAGE = ROOT / "docs/monitoring.md"
ADDRESS = "127.0.0.1:9090"


def start_prometheus(fleet: Fleet, first: Terminal) -> None:
    """Follows the page, which touches no machine of the fleet."""
    (start,) = re.findall(r"(?m)^prometheus .*", PAGE.read_text())
    shutil.copytree(first.home / "fleet/prometheus", fleet.folder / "prometheus")
    fleet.start("prometheus", *start.split(), f"--web.listen-address={ADDRESS}")


def read_api(path: str, **query: str) -> Any:
    with urllib.request.urlopen(f"http://{ADDRESS}/api/v1/{path}?{urllib.parse.urlencode(query)}", timeout=10) as reply:
        return json.load(reply)["data"]


def check_metrics(regions: Collection[str]) -> None:
    """Fails unless Prometheus has the alerts, and sees each gateway serve and each region ready at all directors."""
    for target in read_api("targets")["activeTargets"]:
        if target["health"] != "up":
            raise Failure(f"{target['scrapeUrl']} is {target['health']}: {target['lastError']}")
    served = 'rhumb_gateway_requests_total{route="chat", code="200"} > 0'
    for query in (
        f"rhumb_agent_info and on (job, instance) ({served})",
        f'sum by (region) (rhumb_director_region_state{{state="ready"}}) == {len(regions)}',
    ):
        seen = sorted(series["metric"]["region"] for series in read_api("query", query=query)["result"])
        if seen != sorted(regions):
            raise Failure(f"{query} has the regions {seen}")
    if not read_api("rules")["groups"]:
        raise Failure("Prometheus has loaded no alerts")
