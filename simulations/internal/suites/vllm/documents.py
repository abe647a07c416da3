"""Compares Rhumb's cache hit rate with vllm-router's, for questions on shared documents."""

import json
from concurrent.futures import ThreadPoolExecutor
from random import Random
from typing import Any

import openai

from harness.fleet import Failure, Fleet
from harness.launch import CacheAwareRouter, Serve, count_missing_tokens, launch, running
from harness.observe import wait_until
from suites.vllm.load import connect
from suites.vllm.pod import Pod
from suites.vllm.region import MODEL

MAX_SHORTFALL = 0.05
MAX_STATUS_ERROR = 0.02

PODS = 3
CLIENTS = 9
DOCUMENTS = 18
DOCUMENT_TOKENS = 1024
QUESTION_TOKENS = 20
WARM_UP_QUESTIONS = 70
MEASURED_QUESTIONS = 200
WORDS = ("red", "blue", "green", "black", "white", "brown", "yellow", "orange")  # one token each

# A block has 64 tokens, so a pod caches about half of the documents.
FLAGS = (
    *("--hf-overrides", '{"num_hidden_layers": 1}', "--max-model-len", "2048", "--num-gpu-blocks-override", "170"),
    "--enable-scale-out",  # for the route from which vllm-router gets a chat's tokens
)
ENVIRONMENT = {"PLAINCPU_STEP_SECONDS": "0.05", "PLAINCPU_TOKEN_SECONDS": "0.0003", "VLLM_SERVER_DEV_MODE": "1"}


def make_questions() -> list[dict[str, Any]]:
    random = Random(1)

    def message(role: str, tokens: int) -> dict[str, str]:
        return {"role": role, "content": " ".join(random.choices(WORDS, k=tokens))}

    documents = [message("system", DOCUMENT_TOKENS) for _ in range(DOCUMENTS)]
    return [
        {"messages": [random.choice(documents), message("user", QUESTION_TOKENS)], "max_tokens": random.randint(5, 25)}
        for _ in range(WARM_UP_QUESTIONS + MEASURED_QUESTIONS)
    ]


def send_all(url: str, questions: list[dict[str, Any]]) -> None:
    with connect(url, "none") as client, ThreadPoolExecutor(CLIENTS) as pool:

        def send(question: dict[str, Any]) -> None:
            try:
                list(client.chat.completions.create(model=MODEL, stream=True, **question))
            except openai.APIError as error:
                raise Failure(f"a request to {url} failed: {error}") from error

        list(pool.map(send, questions))


class Counters:
    """Reads the pods' own hit rate since this object was made."""

    def __init__(self, pods: list[Pod]) -> None:
        self.pods = pods
        self.hits_before = self.total("hits")
        self.queries_before = self.total("queries")

    def total(self, name: str) -> float:
        return sum(pod.metric(f"prefix_cache_{name}_total") for pod in self.pods)

    def hit_rate(self) -> float:
        return (self.total("hits") - self.hits_before) / (self.total("queries") - self.queries_before)


def measure(url: str, pods: list[Pod]) -> float:
    for pod in pods:
        pod.post("/reset_prefix_cache")
    questions = make_questions()
    send_all(url, questions[:WARM_UP_QUESTIONS])
    counters = Counters(pods)
    send_all(url, questions[WARM_UP_QUESTIONS:])
    return counters.hit_rate()


def measure_rival(fleet: Fleet, pods: list[Pod]) -> float:
    router = CacheAwareRouter("vllm-router", fleet.host(1, 1), [pod.url for pod in pods])
    with running(fleet, router):
        hit_rate = measure(router.url, pods)
        if missing := count_missing_tokens(router.host):
            raise Failure(f"the comparison is unfair: vllm-router routed {missing} requests without their tokens")
    return hit_rate


def check_status(fleet: Fleet, gateway: Serve, hit_rate: float) -> None:
    def shows_hit_rate() -> bool:
        shown = json.loads(gateway.run(fleet, "status", "-o", "json"))[0]["models"][0].get("cache_hit_rate")
        return shown is not None and abs(shown - hit_rate) <= MAX_STATUS_ERROR

    wait_until(shows_hit_rate, f"rhumb status showed the pods' hit rate of {hit_rate:.1%}", seconds=15)


def documents(fleet: Fleet) -> str:
    pods = [Pod(fleet, f"pod-{n}", fleet.host(2, n), MODEL) for n in range(1, PODS + 1)]
    for pod in pods:
        pod.start(FLAGS, ENVIRONMENT)
    for pod in pods:
        pod.wait_until_ready()
    rival_rate = measure_rival(fleet, pods)

    gateway = Serve("rhumb", fleet.host(1, 2), [pod.url for pod in pods])
    launch(fleet, gateway)
    since_start = Counters(pods)
    own_rate = measure(gateway.url, pods)
    summary = f"{own_rate:.1%} cache hits through Rhumb, {rival_rate:.1%} through vllm-router"
    if own_rate < rival_rate - MAX_SHORTFALL:
        raise Failure(f"{summary}: more than {100 * MAX_SHORTFALL:.0f} points behind")
    check_status(fleet, gateway, since_start.hit_rate())
    return summary
