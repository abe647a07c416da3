"""Runs racereplay for the clients of one region and load."""

import json
import subprocess
from collections.abc import Iterable

from benchmarks.parity.vllm_standin import MODEL
from benchmarks.regions.fleet_lane import FleetLane
from benchmarks.regions.lane import Lane
from benchmarks.regions.loads import UNSTREAMED, Session
from benchmarks.regions.network import CLIENT_NETWORKS, Machine
from benchmarks.regions.situations import TROUBLED_REGION
from benchmarks.routing.prompts import Call
from benchmarks.routing.race import DRAIN_SECONDS
from benchmarks.routing.results import Request
from harness.fleet import ROOT, Failure, die_with_parent
from harness.machines import inside


def split_body(call: Call, kind: str) -> list[str]:
    """Returns a call's JSON in pieces, most of which other calls have too."""
    body = call.body() | {"model": MODEL}
    if kind == UNSTREAMED:
        del body["stream"], body["stream_options"]
    first, *others = map(json.dumps, body.pop("messages"))
    opening = json.dumps(body).removesuffix("}") + ', "messages": ['
    return [opening, first, *("," + message for message in others), "]}"]


def describe_calls(sessions: Iterable[Session], network: str, *, one_server: bool) -> dict[str, object]:
    parts: dict[str, int] = {}
    calls: list[dict[str, object]] = []
    for client, turns, kind in sessions:
        for number, (call, conversation) in enumerate(turns):
            calls.append(
                {
                    "at": call.at,
                    "after": len(calls) - 1 if number else None,
                    "pause": call.pause,
                    "parts": [parts.setdefault(part, len(parts)) for part in split_body(call, kind)],
                    "source": f"{network}.{0 if one_server else client}.1",
                    "conversation": conversation,
                    "kind": kind,
                }
            )
    return {"calls": calls, "parts": list(parts)}


class Replay:
    def __init__(self, machine: Machine, lanes: list[Lane]) -> None:
        self.machine = machine
        self.lanes = lanes
        self.fleet = lanes[0].fleet
        self.plan = self.fleet.folder / f"{lanes[0].load}-{machine.name}.json"
        self.authorities = self.plan.with_suffix(".crt")
        self.results = self.plan.with_suffix(".log")  # named so that it is kept with the logs

    def prepare(self, sessions: Iterable[Session], seconds: float) -> None:
        home = self.machine.region
        situation = self.lanes[0].situation
        resolver: dict[str, object] = {"resolver": f"{CLIENT_NETWORKS[home]}.255.53", "ecs": situation.ecs}
        one_server = situation.one_server and home == TROUBLED_REGION
        plan = {
            "lanes": [[lane.url] for lane in self.lanes],
            "routes": [lane.route(home, seconds) | resolver for lane in self.lanes],
            "length": seconds,
            "drain": min(DRAIN_SECONDS, seconds),
            **describe_calls(sessions, CLIENT_NETWORKS[home], one_server=one_server),
        }
        self.plan.write_text(json.dumps(plan))
        certificates = [(lane.keys / "tls-ca.crt").read_text() for lane in self.lanes if isinstance(lane, FleetLane)]
        self.authorities.write_text("".join(certificates))

    def start(self) -> None:
        """Starts the replay apart from the fleet's processes, none of which may exit."""
        with inside(self.machine.name):
            self.process = subprocess.Popen(
                [ROOT / "bin/racereplay", self.plan, self.results],
                env={"SSL_CERT_FILE": self.authorities},
                preexec_fn=die_with_parent,
            )

    def finish(self) -> dict[Lane, list[Request]]:
        if status := self.process.wait():
            raise Failure(f"the replay of {self.plan.name} exited with status {status}")
        return {
            lane: [request | {"home": self.machine.region} for request in requests]
            for lane, requests in zip(self.lanes, json.loads(self.results.read_text()), strict=True)
        }
