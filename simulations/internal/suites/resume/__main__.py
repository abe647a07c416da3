"""Kills a pod at every tenth event of a response with reasoning and tool calls, and checks what the SDKs make of it."""

import argparse
import itertools
import time
from collections import defaultdict
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from harness import launch
from harness.fleet import ADMIN_PORT, POD_PORT, ROOT, TOOLS, Failure, Fleet, get_json, http_url, open_fleet
from harness.observe import sum_metric, wait_until
from suites.resume.assembled import APIS, MODEL, Answer, Client, ask, require
from suites.resume.mortal import Fuse, Relay
from suites.vllm import launcher
from suites.vllm.pod import Pod

LLAMA, VLLM = "llama.cpp", "vllm"
SCRIPTED = TOOLS / "scripted"
AGENT = "resume-agent-1"
DEATHS = 8  # for each agent
VLLM_FLAGS = (
    *("--reasoning-parser", "qwen3", "--enable-auto-tool-choice", "--tool-call-parser", "hermes"),
    *("--max-num-seqs", "4", "--num-gpu-blocks-override", "64", "--enable-prompt-tokens-details"),
)


@dataclass(frozen=True)
class Mode:
    tool_calls: str  # the value of Rhumb-Tool-Calls
    temperature: float

    def __str__(self) -> str:
        return f"{self.tool_calls}, t={self.temperature}"

    def client(self, url: str, key: str) -> Client:
        return Client(url, key, self.temperature, {"Rhumb-Tool-Calls": self.tool_calls})


MODES = (Mode("stream", 1), Mode("whole", 1), Mode("whole", 0))


class Region:
    """An agent whose pods are relays. Each has its own llama-server, which is killed with it, or all share a vLLM."""

    def __init__(self, fleet: Fleet, engine: str) -> None:
        self.fleet = fleet
        self.fuse = Fuse()
        self.relays: list[Relay] = []
        self.host = fleet.host(1, 1)
        self.since = time.strftime("%Y-%m-%d", time.gmtime())
        self.shared: Pod | None = None
        if engine == VLLM:
            self.shared = Pod(fleet, VLLM, fleet.host(3, 1), MODEL, SCRIPTED)
            # Without a delay, vLLM joins many tokens into each event.
            self.shared.start(VLLM_FLAGS, {"PLAINCPU_DELAY_SECONDS": "0.015"})
            self.shared.wait_until_ready()

    def start_pod(self, number: int) -> Relay:
        address = (self.fleet.host(2, number), POD_PORT)
        if self.shared:
            return Relay(address, (self.shared.host, POD_PORT), self.fuse, lambda: None)
        name, host = f"llama-{number}", self.fleet.host(3, number)
        if name not in self.fleet.processes:
            self.fleet.start_llama(name, host, MODEL, "--model", str(SCRIPTED / "scripted.gguf"), "--ctx-size", "1024")
        return Relay(address, (host, POD_PORT), self.fuse, partial(self.fleet.kill, name))

    def renew(self) -> None:
        """Starts a new agent and new pods, unless two pods are alive."""
        if sum(not relay.dead for relay in self.relays) >= 2:
            return
        self.stop()
        self.relays = [self.start_pod(number) for number in range(1, DEATHS + 2)]
        pods = [
            {"name": f"pod-{number}", "openai": f"{self.fleet.host(2, number)}:{POD_PORT}", "models": [MODEL]}
            for number in range(1, DEATHS + 2)
        ]
        launch.launch(self.fleet, launch.Region("resume", [self.host], pods))

    def stop(self) -> None:
        if AGENT in self.fleet.processes:
            self.fleet.kill(AGENT)
        for relay in self.relays:
            relay.close()

    def uninterrupted(self, api: str) -> tuple[Answer, int]:
        """Returns a pod's direct answer and the number of its events."""
        self.renew()
        self.fuse.events = self.fuse.relayed = 0
        number = next(number for number, relay in enumerate(self.relays, 1) if not relay.dead)
        answer = ask(MODES[0].client(http_url(self.fleet.host(2, number), POD_PORT), "none"), api)
        require(bool(answer.reasoning and answer.text) and len(answer.calls) == 2, f"the direct answer is {answer}")
        return answer, self.fuse.relayed

    def bill(self) -> tuple[int, int, int]:
        """Returns the requests, input tokens and output tokens that the agent has recorded."""
        rows = get_json(f"{http_url(self.host, ADMIN_PORT)}/api/v1/usage?by=key&since={self.since}")["rows"]
        total = rows[0] if rows else defaultdict(int)
        return total["requests"], total["input_tokens"], total["output_tokens"]

    def interruptions(self) -> float:
        return sum_metric(http_url(self.host, ADMIN_PORT), "rhumb_proxy_(?:resumes|replays)_total")

    def interrupted(self, api: str, mode: Mode, events: int) -> Answer | None:
        """Returns the answer to a request whose pod dies after so many events, or None if it was whole by then."""
        self.renew()
        before, interruptions = self.bill(), self.interruptions()
        self.fuse.events, self.fuse.relayed = events, 0
        answer = ask(mode.client(http_url(self.host), self.fleet.key), api)
        wait_until(lambda: self.bill()[0] > before[0], "the request was recorded")
        billed = tuple(now - then for now, then in zip(self.bill(), before, strict=True))
        require(answer.interrupted or billed == (1, answer.input_tokens, answer.output_tokens), f"the bill is {billed}")
        return answer if answer.interrupted or self.interruptions() > interruptions else None


def check(got: Answer, want: Answer, mode: Mode) -> None:
    if got.interrupted:
        require(want.reasoning.startswith(got.reasoning) and want.text.startswith(got.text), f"it began with {got}")
        require(not (got.saw_call and mode.tool_calls == "whole"), "part of a tool call was delivered")
        return
    require(got == want, f"got {got}, want {want}")


def run_series(region: Region, api: str, mode: Mode, every: int) -> str:
    """Returns a mark for each death: + if the stream was resumed, and - if it ended with the typed error."""
    want, events = region.uninterrupted(api)
    marks = ""
    for cut in range(every, events, every):
        try:
            if got := region.interrupted(api, mode, cut):
                check(got, want, mode)
                marks += "-" if got.interrupted else "+"
        except Failure as failure:
            raise Failure(f"{api} ({mode}), killed after event {cut}: {failure}") from failure
    return marks


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rhumb", type=Path, default=ROOT / "bin/rhumb", help="the binary to test")
    parser.add_argument("--engine", action="append", choices=(LLAMA, VLLM), help="run only this engine")
    parser.add_argument("--api", action="append", choices=APIS, help="run only this API; may be repeated")
    parser.add_argument("--every", type=int, default=10, metavar="N", help="kill a pod at every Nth event")
    args = parser.parse_args()

    launcher.prepare()
    began, all_marks = time.monotonic(), ""
    for engine in args.engine or (LLAMA, VLLM):
        with open_fleet(args.rhumb, f"resume-{engine}") as fleet:
            region = Region(fleet, engine)
            for api, mode in itertools.product(args.api or APIS, MODES):
                marks = run_series(region, api, mode, args.every)
                print(f"{engine:<11}{api:<11}{mode!s:<13}{marks.count('+'):>3} of {len(marks):<3} {marks}", flush=True)
                if mode.tool_calls == "whole" and mode.temperature == 0:
                    require(marks.count("+") >= len(marks) - 1, "only the loss of a chat's usage may prevent a resume")
                all_marks += marks
            region.stop()
    resumed = all_marks.count("+")
    print(f"\nPASS: {resumed} of {len(all_marks)} streams resumed, {time.monotonic() - began:.0f} s")


if __name__ == "__main__":
    main()
