"""Sets up Prometheus for the tutorial's fleet as docs/monitoring.md says, and checks what it sees."""

import json
import re
import shutil
import urllib.parse
import urllib.request
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any

from harness.fleet import ROOT, Failure, Fleet
from harness.pages import Step, Terminal, read_steps

PAGE = ROOT / "docs/monitoring.md"
ADDRESS = "127.0.0.1:9090"


def example(language: str, setting: str) -> str:
    """Returns the page's one example in a language that has a setting."""
    blocks: list[str] = re.findall(f"(?ms)^```{language}\n(.*?)^```", PAGE.read_text())
    (block,) = (block for block in blocks if setting in block)
    return block


def open_admin_ports(machine: Terminal, credentials: Path) -> None:
    state = machine.home / ".local/state/rhumb"
    member = state / "member"
    for name in ("admin.pem", "admin.key", "read.token"):
        shutil.copy(credentials / name, member)
    admin = example("yaml", "read_token_file")
    for name, section in (("agent.yaml", admin), ("director.yaml", admin.replace(":8089", ":8088"))):
        (member / name).write_text(re.sub(r"(?m)^admin:\n(  .*\n)+", section, (member / name).read_text()))
    machine.run(Step("", "kill $! && wait $!"))  # the shell's last job is the tutorial's rhumb run
    machine.run(Step("", "rhumb run &"))
    context = state / "context.json"
    fields = json.loads(example("json", "ca_file").replace("STATE_DIRECTORY", str(state)))
    context.write_text(json.dumps(json.loads(context.read_text()) | fields))


def start_prometheus(fleet: Fleet, machines: Mapping[str, Terminal]) -> None:
    """Opens the machines' admin ports and starts Prometheus. Only the path of the alerts differs from the page."""
    monitor = Terminal(fleet, "monitor")
    for step in read_steps(PAGE):
        if step.section == "Make the credentials":
            monitor.run(step)
    for machine in machines.values():
        open_admin_ports(machine, monitor.home)
    config = monitor.home / "prometheus.yml"
    config.write_text(example("yaml", "scrape_configs").replace("/usr/share/rhumb", str(ROOT / "deploy")))
    flags = (f"--config.file={config}", f"--web.listen-address={ADDRESS}", f"--storage.tsdb.path={monitor.home}/data")
    fleet.start("prometheus", "prometheus", *flags)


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
