"""Runs the alternatives to a fleet: geo DNS with a router in each region, or one router over all pods."""

import json
import urllib.request

from benchmarks.regions.lane import Lane
from benchmarks.regions.network import CLIENT_ROUND_TRIP, Machine, nearest_regions
from benchmarks.regions.situations import CENTRAL_REGION, FAULT_END, LOSS, REGIONS, TROUBLED_REGION, WARM_UP_END
from harness.fleet import get_json, http_url
from harness.launch import CacheAwareRouter, Serve, count_missing_tokens, launch
from harness.machines import inside

# How long the health checks of geo DNS take to notice each change.
LOSS_DETECTION_SECONDS = 3
RECOVERY_DETECTION_SECONDS = 6


class GeoLane(Lane):
    def start_routers(self, region: str) -> None:
        for machine in self.machines[region]:
            with inside(machine.name):
                launch(self.fleet, CacheAwareRouter(machine.name, machine.address, self.pod_urls(region)))

    def set_drained(self, region: str, *, drained: bool) -> None:
        """Does nothing, because the route's records have the times of the drain."""

    def count_missing_tokens(self) -> int:
        with inside(self.machines[CENTRAL_REGION][0].name):
            return sum(count_missing_tokens(machine.address) for region in REGIONS for machine in self.machines[region])

    def record(self, region: str, seconds: float) -> dict[str, object]:
        record: dict[str, object] = {"addresses": [machine.address for machine in self.machines[region]]}
        if self.situation.fault and region == TROUBLED_REGION:
            lost = self.situation.fault == LOSS
            record["out_from"] = WARM_UP_END * seconds + (LOSS_DETECTION_SECONDS if lost else 0)
            record["out_until"] = FAULT_END * seconds + (RECOVERY_DETECTION_SECONDS if lost else 0)
        return record

    def route(self, home: str, seconds: float) -> dict[str, object]:
        records = [self.record(region, seconds) for region in nearest_regions(home)]
        return {"records": records, "lookup_time": CLIENT_ROUND_TRIP, "imitate_tls": True}


class CentralLane(Lane):
    @property
    def machine(self) -> Machine:
        return self.machines[CENTRAL_REGION][0]

    def route(self, home: str, seconds: float) -> dict[str, object]:
        return {"records": [{"addresses": [self.machine.address]}], "imitate_tls": True}


def send_json(method: str, url: str, body: dict[str, str]) -> None:
    headers = {"Content-Type": "application/json"}
    urllib.request.urlopen(urllib.request.Request(url, json.dumps(body).encode(), headers, method=method)).close()


class SMGLane(CentralLane):
    def start_routers(self, region: str) -> None:
        if region == CENTRAL_REGION:
            with inside(self.machine.name):
                launch(self.fleet, CacheAwareRouter(self.name, self.machine.address, self.pod_urls(*REGIONS), "smg"))

    def set_drained(self, region: str, *, drained: bool) -> None:
        workers = http_url(self.machine.address) + "/workers"
        with inside(self.machine.name):
            ids = {worker["url"]: worker["id"] for worker in get_json(workers)["workers"]}
            for url in self.pod_urls(region):
                if drained:
                    send_json("DELETE", f"{workers}/{ids[url]}", {})
                else:
                    send_json("POST", workers, {"url": url})


class ServeLane(CentralLane):
    def gateway(self, *regions: str) -> Serve:
        backends = self.pod_urls(*regions)
        return Serve(self.name, self.machine.address, backends, ["--require-keys=false"], reloads=True)

    def start_routers(self, region: str) -> None:
        if region == CENTRAL_REGION:
            with inside(self.machine.name):
                launch(self.fleet, self.gateway(*REGIONS))

    def set_drained(self, region: str, *, drained: bool) -> None:
        self.gateway(*(other for other in REGIONS if not drained or other != region)).configure(self.fleet)
