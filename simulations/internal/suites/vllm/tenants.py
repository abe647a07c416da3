"""Checks that tenants' caches are separate on vLLM with its own defaults, and measures what that costs."""

import json
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from random import Random
from statistics import mean
from typing import Any

from harness.fleet import Failure, Fleet
from harness.launch import Serve, launch
from harness.observe import wait_until
from suites.vllm.documents import WORDS, Counters
from suites.vllm.load import connect
from suites.vllm.pod import Pod
from suites.vllm.region import MODEL

MAX_BILLING_ERROR = 0.1
MIN_OWN_HITS = 0.9

PODS = 2
KEYS = 20
TURNS = 6
SYSTEM_TOKENS = 12_000  # a coding agent's tools and instructions
TURN_TOKENS = 500
REPLY_TOKENS = 50
START_SECONDS = 1.5  # between the first turns of two keys
PAUSE_SECONDS = 4
DOCUMENTS = 3
DOCUMENT_TOKENS = 2000

# Each pod caches 320,000 tokens and reads 16,000 a second, like those of make suite NAME=bench-routing.
FLAGS = (
    *("--hf-overrides", '{"num_hidden_layers": 1, "max_position_embeddings": 16384}'),
    *("--num-gpu-blocks-override", "5000"),
)
ENVIRONMENT = {"PLAINCPU_STEP_SECONDS": "0.03", "PLAINCPU_TOKEN_SECONDS": "0.0000625", "VLLM_SERVER_DEV_MODE": "1"}

Message = dict[str, str]


def message(random: Random, role: str, tokens: int) -> Message:
    return {"role": role, "content": " ".join(random.choices(WORDS, k=tokens))}


class Gateway:
    """A rhumb serve with default settings and a state directory of its own."""

    def __init__(self, fleet: Fleet, name: str, host: str, pods: list[Pod]) -> None:
        self.fleet = fleet
        self.name = name
        self.serve = Serve(name, host, [pod.url for pod in pods])
        self.url = self.serve.url
        self.tokens: list[str] = []
        for pod in pods:
            pod.post("/reset_prefix_cache")

    def run(self, *args: str) -> str:
        return self.serve.run(self.fleet, *args)

    def start(self, teams: list[str]) -> None:
        """Creates a key in each of the teams, and starts the gateway."""
        for team in set(teams):
            self.run("teams", "set", team)
        self.tokens = [self.run("keys", "create", f"key{n}", "--team", team) for n, team in enumerate(teams)]
        launch(self.fleet, self.serve)

    def chat(self, key: int, messages: list[Message]) -> tuple[float, Message]:
        """Returns the time to the first token, and the reply."""
        times = []
        text = ""
        with connect(self.url, self.tokens[key]) as client:
            began = time.monotonic()
            options: dict[str, Any] = {"model": MODEL, "max_tokens": REPLY_TOKENS, "stream": True}
            for chunk in client.chat.completions.create(messages=messages, **options):
                if chunk.choices and chunk.choices[0].delta.content:
                    times.append(time.monotonic() - began)
                    text += chunk.choices[0].delta.content
        return times[0], {"role": "assistant", "content": text}

    def billed(self, column: str) -> int:
        rows = json.loads(self.run("usage", "--since", "2d", "-o", "json"))["rows"]
        return sum(int(row.get(column, 0)) for row in rows)

    def check_bill(self, counters: Counters, requests: int) -> str:
        wait_until(lambda: self.billed("requests") == requests, "the bill had every request")
        billed = self.billed("cached_tokens")
        counted = counters.total("hits") - counters.hits_before
        if abs(billed - counted) > MAX_BILLING_ERROR * counted:
            raise Failure(f"the bill has {billed} cached tokens, but vLLM counted {counted:.0f}")
        return f"billed {billed / counted:.3f} of the hits"


def hit_rate_of(gateway: Gateway, pods: list[Pod], key: int, messages: list[Message]) -> float:
    counters = Counters(pods)
    gateway.chat(key, messages)
    wait_until(lambda: counters.total("queries") > counters.queries_before, "vLLM had counted the prompt")
    return counters.hit_rate()


def check_isolation(fleet: Fleet, pods: list[Pod]) -> None:
    """Two teams take turns with the same documents on one pod."""
    gateway = Gateway(fleet, "two-teams", fleet.host(1, 1), pods)
    gateway.start(["red", "blue"])
    random = Random(1)
    for _ in range(DOCUMENTS):
        document = [message(random, "user", DOCUMENT_TOKENS)]
        rates = [hit_rate_of(gateway, pods, key, document) for key in (0, 1, 0, 1)]
        if max(rates[:2]) > 0 or min(rates[2:]) < MIN_OWN_HITS:
            raise Failure(f"two teams sent one text twice in turn, and had the hit rates {rates}")
    fleet.kill(gateway.name)


@dataclass
class Cost:
    hit_rate: float
    first_turn: float
    later_turns: float
    bill: str

    def __str__(self) -> str:
        waits = f"first token after {self.first_turn:.2f} s, then {self.later_turns:.2f} s"
        return f"{self.hit_rate:.0%} hits, {waits}, {self.bill}"


def measure(gateway: Gateway, pods: list[Pod], teams: list[str]) -> Cost:
    """Each key holds one conversation, and all have the same system prompt."""
    gateway.start(teams)
    system = message(Random(1), "system", SYSTEM_TOKENS)

    def converse(key: int) -> list[float]:
        random = Random(100 + key)
        messages = [system]
        waits = []
        for turn in range(TURNS):
            time.sleep(PAUSE_SECONDS if turn else key * START_SECONDS)
            messages.append(message(random, "user", TURN_TOKENS))
            wait, reply = gateway.chat(key, messages)
            messages.append(reply)
            waits.append(wait)
        return waits

    counters = Counters(pods)
    with ThreadPoolExecutor(KEYS) as pool:
        waits = list(pool.map(converse, range(KEYS)))
    bill = gateway.check_bill(counters, KEYS * TURNS)
    gateway.fleet.kill(gateway.name)
    return Cost(counters.hit_rate(), mean(own[0] for own in waits), mean(w for own in waits for w in own[1:]), bill)


def tenants(fleet: Fleet) -> str:
    pods = [Pod(fleet, f"pod-{n}", fleet.host(2, n), MODEL) for n in range(1, PODS + 1)]
    for pod in pods:
        pod.start(FLAGS, ENVIRONMENT)
    for pod in pods:
        pod.wait_until_ready()
    check_isolation(fleet, pods[:1])
    apart = measure(Gateway(fleet, "apart", fleet.host(1, 2), pods), pods, [f"team{n}" for n in range(KEYS)])
    together = measure(Gateway(fleet, "together", fleet.host(1, 3), pods), pods, ["team"] * KEYS)
    return f"{KEYS} tenants: {apart}; one tenant: {together}"
