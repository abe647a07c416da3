"""Compares each key's bill with what vLLM and llama-server count themselves, over mixed requests."""

import argparse
import json
import re
import time
import urllib.request
from collections import defaultdict
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path
from typing import Any

from harness.fleet import ADMIN_PORT, HARNESS, ROOT, TOOLS, Failure, Fleet, get_json, http_url, open_fleet
from harness.launch import Directors, Region, launch
from harness.observe import wait_until
from suites.usage import prices
from suites.vllm import launcher
from suites.vllm.pod import Pod

MODEL = "smol"
TEMPLATE = str(HARNESS / "models/whole-tools.jinja")
TOLERANCE = 0.02
REPEATS = 6  # requests of each kind and key
CLIENTS = 3
# A stream that is stopped would have many more tokens than the events that its client reads.
TOKENS, STOPPED_TOKENS, STOPPED_EVENTS = 40, 400, 8

PATHS = {"chat": "chat/completions", "completion": "completions", "messages": "messages", "responses": "responses"}
PROMPTS = {
    "team": "Explain to a new colleague why the build fails when the cache is empty, and how to repair it. " * 3,
    "batch": "Summarize this review: the hotel was quiet and clean, but breakfast ended before we had woken up.",
}
TOOL_TEXT = "Reads a file from the work tree and returns its lines, so that you can decide what to change next."
SCHEMA = {"type": "object", "properties": {"path": {"type": "string"}}}


@dataclass(frozen=True)
class Kind:
    api: str
    stream: bool | str = False
    tools: bool = False
    samples: int = 1
    prompts: int = 1
    stopped: bool = False
    background: bool = False

    def __str__(self) -> str:
        traits = {
            "stream": self.stream is True,
            'stream: "true"': self.stream == "true",
            "tools": self.tools,
            f"n={self.samples}": self.samples > 1,
            f"{self.prompts} prompts": self.prompts > 1,
            "stopped": self.stopped,
            "background": self.background,
        }
        return ", ".join([self.api, *(name for name, has in traits.items() if has)])


KINDS = [
    *(Kind(api, stream) for api in PATHS for stream in (False, True)),
    Kind("chat", tools=True),
    Kind("chat", True, tools=True),
    Kind("chat", samples=2),
    Kind("chat", True, samples=2),
    Kind("completion", prompts=2),
    Kind("completion", True, prompts=2),
    Kind("chat", True, tools=True, stopped=True),
    Kind("chat", True, samples=2, stopped=True),
    Kind("completion", True, stopped=True),
    Kind("messages", True, stopped=True),
    Kind("responses", True, tools=True, stopped=True),
]


@dataclass
class Engine:
    name: str
    pod: dict[str, Any]
    kinds: list[Kind]
    # generated returns the output tokens so far, given the prompt tokens of all choices so far.
    generated: Callable[[int], int]
    reports: Callable[[Kind], bool]


@dataclass
class Count:
    input: int = 0
    output: int = 0
    cost: Decimal = Decimal(0)

    def add(self, other: "Count") -> None:
        self.input += other.input
        self.output += other.output
        self.cost += other.cost

    def error(self, truth: "Count") -> float:
        return (self.input + self.output) / (truth.input + truth.output) - 1

    def compare(self, truth: "Count") -> str:
        return (
            f"input {self.input:>6} of {truth.input:>6}, output {self.output:>5} of {truth.output:>5}, "
            f"total {self.error(truth):+.1%}, cost {self.cost:.9f} of {truth.cost:.9f}"
        )


def build(kind: Kind, prompt: str) -> dict[str, Any]:
    limit = STOPPED_TOKENS if kind.stopped else TOKENS
    body: dict[str, Any] = {"model": MODEL, "stream": kind.stream}
    functions = [{"name": f"read{n}", "description": TOOL_TEXT, "parameters": SCHEMA} for n in range(6)]
    if kind.api == "responses":
        body |= {"input": prompt, "max_output_tokens": limit, "background": kind.background}
        tools = [{"type": "function", **function} for function in functions]
    else:
        body |= {"max_tokens": limit, "n": kind.samples}
        tools = [{"type": "function", "function": function} for function in functions]
    if kind.api == "completion":
        body["prompt"] = [prompt] * kind.prompts if kind.prompts > 1 else prompt
    elif kind.api != "responses":
        body["messages"] = [{"role": "user", "content": prompt}]
    return body | ({"tools": tools} if kind.tools else {})


def send(url: str, token: str, kind: Kind, prompt: str) -> Any:
    """Sends a request, and returns its response unless that is a stream."""
    headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json", "Rhumb-Max-Wait": "300s"}
    request = urllib.request.Request(f"{url}/v1/{PATHS[kind.api]}", json.dumps(build(kind, prompt)).encode(), headers)
    with urllib.request.urlopen(request, timeout=300) as response:
        if not kind.stream:
            return json.load(response)
        events = (json.loads(line.removeprefix(b"data: ")) for line in response if line.startswith(b"data: {"))
        for number, event in enumerate(events, 1):
            last = any(choice["finish_reason"] for choice in event.get("choices", []))
            if event.get("error") or not last and (event.get("timings") or "choices" in event and event.get("usage")):
                raise Failure(f"{kind}: the client got an error or counts that it did not ask for: {event}")
            if kind.stopped and number == STOPPED_EVENTS:
                break
    return None


class Comparison:
    """Sends one kind of request at a time, so that the engine's totals show what that kind used."""

    def __init__(self, fleet: Fleet, engine: Engine) -> None:
        self.engine = engine
        self.host = fleet.host(1, 1)
        self.tokens = {"team": fleet.key, "batch": fleet.keygen("key", "batch", "--keys", "keys.yaml")["token"]}
        self.since = time.strftime("%Y-%m-%d", time.gmtime())
        self.prompts_read = 0  # by the engine, which reads a prompt once for each choice
        prices.join_team(fleet, self.tokens)
        region = Region("eu-west", [self.host], [engine.pod], settings={"probe": {"canary": "off"}})
        launch(fleet, Directors(redirect={"scheme": "http"}), region)
        prices.set_up(fleet, MODEL)

    def prompt_tokens(self, kind: Kind, prompt: str) -> int:
        """Asks the engine itself for the size of a prompt."""
        usage = send(f"http://{self.engine.pod['openai']}", "", Kind(kind.api, tools=kind.tools), prompt)["usage"]
        size: int = usage.get("prompt_tokens") or usage["input_tokens"] + (usage.get("cache_read_input_tokens") or 0)
        self.prompts_read += size
        return size

    def row(self, key: str) -> Any:
        report = get_json(f"{http_url(self.host, ADMIN_PORT)}/api/v1/usage?by=key&key={key}&since={self.since}")
        return defaultdict(int, *report["rows"])

    def totals(self, key: str) -> tuple[int, int, int, int]:
        """Returns the key's billed input, output and estimated tokens, and the engine's output."""
        row = self.row(key)
        generated = self.engine.generated(self.prompts_read)
        return row["input_tokens"], row["output_tokens"], row["estimated_tokens"], generated

    def settled_totals(self, key: str, seconds: float) -> tuple[int, int, int, int]:
        """Returns the totals once they have not changed for the given time."""
        totals = self.totals(key)
        while True:
            time.sleep(seconds)
            if totals == (totals := self.totals(key)):
                return totals

    def measure(self, kind: Kind, key: str) -> tuple[Count, Count]:
        """Returns what a batch of requests was billed, and what the engine counted."""
        size = self.prompt_tokens(kind, PROMPTS[key]) * kind.prompts * REPEATS
        before = self.settled_totals(key, 0.2)
        first_row = self.row(key)
        with ThreadPoolExecutor(CLIENTS) as pool:
            list(pool.map(lambda _: send(http_url(self.host), self.tokens[key], kind, PROMPTS[key]), range(REPEATS)))
        self.prompts_read += size * kind.samples
        if kind.background:
            wait_until(lambda: self.totals(key)[0] - before[0] >= size, "the background responses were billed")
        after = self.settled_totals(key, 1.5 if kind.stopped else 0.2)
        billed_input, billed_output, estimated, generated = (b - a for a, b in zip(before, after, strict=True))
        last_row = self.row(key)
        cost = Decimal(str(last_row["cost"])) - Decimal(str(first_row["cost"]))
        cached = last_row["cached_tokens"] - first_row["cached_tokens"]  # metering.py checks these
        billed = Count(billed_input, billed_output, cost)
        truth = Count(size, generated, prices.cost_of(size, cached, generated))
        if cost != prices.cost_of(billed_input, cached, billed_output):
            raise Failure(f"{kind}: the cost is not that of the billed tokens: {billed}, with {cached} cached")
        if self.engine.reports(kind) and (estimated or not kind.stopped and billed != truth):
            raise Failure(f"{kind}: billed {billed.compare(truth)}, with {estimated} tokens estimated")
        return billed, truth

    def run(self) -> None:
        print(f"{self.engine.name}: {len(self.engine.kinds) * len(self.tokens) * REPEATS} requests")
        by_key = {key: (Count(), Count()) for key in self.tokens}
        for kind in self.engine.kinds:
            by_kind = Count(), Count()
            for key in self.tokens:
                billed, truth = self.measure(kind, key)
                for sums in (by_kind, by_key[key]) if self.engine.reports(kind) else (by_kind,):
                    sums[0].add(billed)
                    sums[1].add(truth)
            source = "reported" if self.engine.reports(kind) else "estimated"
            print(f"  {kind!s:<36}{source:<11}{by_kind[0].compare(by_kind[1])}", flush=True)
        for key, (billed, truth) in by_key.items():
            print(f"  {'key ' + key:<36}{'reported':<11}{billed.compare(truth)}")
            if abs(billed.error(truth)) > TOLERANCE:
                raise Failure(f"the bill of the key {key} is off by more than {TOLERANCE:.0%}")


def has_running_counts(kind: Kind) -> bool:
    return not kind.stopped or kind.api in ("chat", "completion")


def start_vllm(fleet: Fleet) -> Engine:
    launcher.prepare()
    pod = Pod(fleet, "vllm", fleet.host(1, 11), MODEL)
    flags = (
        *("--hf-overrides", '{"num_hidden_layers": 1}', "--max-model-len", "2048", "--max-num-seqs", "8"),
        *("--stream-interval", "8", "--chat-template", TEMPLATE),
        *("--enable-auto-tool-choice", "--tool-call-parser", "hermes"),
    )
    pod.start(flags, {"PLAINCPU_STEP_SECONDS": "0.02", "VLLM_ENABLE_RESPONSES_API_STORE": "1"})
    pod.wait_until_ready()
    kinds = [*KINDS, Kind("chat", "true"), Kind("responses", background=True)]
    return Engine("vLLM", pod.config, kinds, lambda _: int(pod.metric("generation_tokens_total")), has_running_counts)


def start_llama(fleet: Fleet) -> Engine:
    flags = ("--model", str(TOOLS / "model/shallow.gguf"), "--chat-template-file", TEMPLATE, "--ignore-eos")
    pod = fleet.start_llama("llama", fleet.host(1, 11), MODEL, *flags, "--parallel", "6", "--cache-prompt")

    def generated(prompts_read: int) -> int:
        # The metrics leave out canceled requests. The log has each slot's tokens, without the last one.
        sizes = re.findall(r"stop processing: n_tokens = (\d+)", (fleet.folder / "llama.log").read_text("latin-1"))
        # A size of 1 is a canary, which the agent sends when a busy machine makes the pod look stalled.
        return sum(int(size) + 1 for size in sizes if size != "1") - prompts_read

    def reports(kind: Kind) -> bool:
        return has_running_counts(kind) and bool(kind.stream or kind.samples * kind.prompts == 1)

    return Engine("llama-server", pod, KINDS, generated, reports)


ENGINES = {"llama": start_llama, "vllm": start_vllm}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rhumb", type=Path, default=ROOT / "bin/rhumb", help="the binary to run")
    parser.add_argument("--engine", action="append", choices=ENGINES, help="run only this engine")
    args = parser.parse_args()
    for name in args.engine or ENGINES:
        with open_fleet(args.rhumb, f"billing-{name}") as fleet:
            Comparison(fleet, ENGINES[name](fleet)).run()
    print("PASS")


if __name__ == "__main__":
    main()
