"""Loses a region under 20 streams that unmodified SDKs send through rhumb connect.

Each client prints {"ready": true} and reads {"model", "tokens", "prompts"} from its input. It streams all prompts at
once, and prints {"prompt", "text"} for each piece and then {"prompt", "done"} or {"prompt", "error"}.
"""

import argparse
import json
import os
import subprocess
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from harness.fleet import ROOT, SUITES, TOOLS, TRITON, Failure, open_fleet
from suites.connect import cost
from suites.connect.site import HOME, MODEL, PODS, Site, start_site

Command = list[str | Path]
SDKS: dict[str, Command] = {
    "openai for Python": [TOOLS / "latest/bin/python", "connect_client.py", "openai"],
    "openai for Node": ["node", "connect_client.cjs"],
    "openai for Go": [TOOLS / "openai-go/bin/connect"],
    "anthropic": [TOOLS / "latest/bin/python", "connect_client.py", "anthropic"],
}
TRITONCLIENT: dict[str, Command] = {"tritonclient": [TRITON / "venv/bin/python", "connect_client.py", "triton"]}
TOPICS = (
    "rivers bees clocks volcanoes bread glass tides maps wheat bridges salt comets paper wolves trains rain "
    "copper owls soap kites"
)
PROMPTS = [f"Write a long essay about {topic}." for topic in TOPICS.split()]
TOKENS = 60
LOSE_AFTER_PIECES = 3  # of every stream
EXTRA_PAUSE_SECONDS = 5
SPILLOVER_PAUSE_SECONDS = 8  # spilled streams keep their slots until the outage is known to exceed 5 s
RUN_SECONDS = 300


@dataclass
class Stream:
    client: str
    text: str = ""
    times: list[float] = field(default_factory=list)  # of the request, then of each piece
    ending: str = ""  # "done" or an error

    @property
    def first_token(self) -> float:
        return self.times[1] - self.times[0]

    @property
    def pause(self) -> float:
        return max(later - earlier for earlier, later in zip(self.times[1:], self.times[2:], strict=False))


def record(client: subprocess.Popen[str], streams: dict[str, Stream]) -> None:
    assert client.stdout
    for line in client.stdout:
        event = json.loads(line)
        stream = streams[event["prompt"]]
        if event.get("text"):
            stream.text += event["text"]
            stream.times.append(time.monotonic())
        elif "text" not in event:
            stream.ending = event.get("error", "done")


def run_streams(site: Site, clients: dict[str, Command], fault: Callable[[], None]) -> dict[str, Stream]:
    """Shares PROMPTS among the clients, and calls fault once all are streaming."""
    environment = os.environ | site.environment() | {"NODE_PATH": str(TOOLS / "node/node_modules")}
    processes = {
        name: subprocess.Popen(
            command, cwd=SUITES / "clients", env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
        for name, command in clients.items()
    }
    streams: dict[str, Stream] = {}
    try:
        for name, process in processes.items():
            if not process.stdout or not process.stdout.readline():
                raise Failure(f"{name} did not start")
        for number, (name, process) in enumerate(processes.items()):
            prompts = PROMPTS[number :: len(processes)]
            streams |= {prompt: Stream(name, times=[time.monotonic()]) for prompt in prompts}
            assert process.stdin
            with process.stdin:
                json.dump({"model": MODEL, "tokens": TOKENS, "prompts": prompts}, process.stdin)
            threading.Thread(target=record, args=(process, streams), daemon=True).start()
        wait_until(lambda: all(s.ending or len(s.times) > LOSE_AFTER_PIECES for s in streams.values()))
        if ended := [stream for stream in streams.values() if stream.ending]:
            raise Failure(f"a stream of {ended[0].client} ended before the fault: {ended[0].ending}")
        fault()
        wait_until(lambda: all(stream.ending for stream in streams.values()))
    finally:
        for process in processes.values():
            process.kill()
            process.wait()
    if failed := [f"{s.client}: {s.ending}" for s in streams.values() if s.ending != "done"]:
        raise Failure(f"{len(failed)} requests failed:\n" + "\n".join(failed))
    return streams


def wait_until(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + RUN_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise Failure(f"the streams still run after {RUN_SECONDS} s")
        time.sleep(0.02)


def is_seamless(site: Site, prompt: str, text: str) -> bool:
    """Reports whether text is a start of what the first engine wrote, and then all that the next one added to it."""
    home, away = ([g for tap in taps for g in tap.generations if g.prompt == prompt] for taps in site.taps.values())
    first = [g for g in home + away if not g.prefill]  # the lost region may have let the request spill over
    second = [g for g in away if g.prefill]
    return any(a.output.startswith(b.prefill) and text == b.prefill + b.output for a in first for b in second)


def check_loss(site: Site, name: str, streams: dict[str, Stream], whole: dict[str, Stream], limit: float = 0) -> bool:
    """Fails on a gap or a repeat, and reports whether all pauses are within the limit."""
    equal = [prompt for prompt in PROMPTS if streams[prompt].text == whole[prompt].text]
    pause = max(stream.pause for stream in streams.values())
    limit = limit or EXTRA_PAUSE_SECONDS + max(stream.first_token for stream in whole.values())
    print(f"{name}: {len(equal)} of {len(PROMPTS)} texts equal the uninterrupted ones;", end=" ")
    print(f"longest pause {pause:.1f} s (limit: {limit:.1f} s)", flush=True)
    for prompt in PROMPTS:
        if not (is_seamless(site, prompt, streams[prompt].text) if site.taps else prompt in equal):
            raise Failure(f"the text for {prompt!r} has a gap or a repeat: {streams[prompt].text!r}")
    return pause < limit


def check_engine(rhumb: Path, real: bool) -> bool:
    clients = SDKS if real else TRITONCLIENT
    print(f"\n{', '.join(clients)} on {'llama-server' if real else 'simulated pods'}", flush=True)
    with open_fleet(rhumb, "connect") as fleet:
        whole = run_streams(start_site(fleet, real), clients, lambda: None)
    faults: dict[str, Callable[[Site], None]] = {
        f"{HOME} killed": lambda site: site.kill_home(),
        f"{HOME} drops packets": lambda site: site.drop_home(),
    }
    in_time = []
    for name, fault in faults.items():
        for without_directors in (False, True):
            with open_fleet(rhumb, "connect") as fleet:
                site = start_site(fleet, real)
                if without_directors:
                    site.kill_directors()
                streams = run_streams(site, clients, partial(fault, site))
                title = name + (", all directors dead" if without_directors else "")
                in_time.append(check_loss(site, title, streams, whole))
    return all(in_time)


def check_simulated(
    rhumb: Path, name: str, fault: Callable[[Site], None], home_pods: int = PODS, limit: float = 0
) -> bool:
    print("\ntritonclient on simulated pods", flush=True)
    with open_fleet(rhumb, "connect") as fleet:
        whole = run_streams(start_site(fleet, real=False), TRITONCLIENT, lambda: None)
    with open_fleet(rhumb, "connect") as fleet:
        site = start_site(fleet, real=False, home_pods=home_pods)
        return check_loss(site, name, run_streams(site, TRITONCLIENT, partial(fault, site)), whole, limit)


def main() -> None:
    # Each step reports whether its figures are within their limits.
    steps: dict[str, Callable[[Path], bool]] = {
        "sdks": partial(check_engine, real=True),
        "triton": partial(check_engine, real=False),
        "drain": partial(check_simulated, name=f"{HOME} drained, then its pods killed", fault=Site.drain_home),
        # Half of the streams spill over, and then hold slots that the moved streams need.
        "spillover": partial(
            check_simulated,
            name=f"a full {HOME} drops packets",
            fault=Site.drop_home,
            home_pods=1,
            limit=SPILLOVER_PAUSE_SECONDS,
        ),
        "cost": cost.measure,
    }
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rhumb", type=Path, default=ROOT / "bin/rhumb", help="the binary to run")
    parser.add_argument("--step", action="append", choices=steps, help="run only this step; can be repeated")
    arguments = parser.parse_args()
    if exceeded := [step for step in arguments.step or steps if not steps[step](arguments.rhumb)]:
        raise SystemExit(f"\nFAIL: a limit was exceeded in: {', '.join(exceeded)}")
    print("\nPASS")


if __name__ == "__main__":
    main()
