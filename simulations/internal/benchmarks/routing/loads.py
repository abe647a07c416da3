"""Defines the loads of the race."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from random import Random

from benchmarks.routing import agents, capacity, mixed, mooncake
from benchmarks.routing.engine import CACHE_WORDS, TOKENS_PER_WORD
from benchmarks.routing.prompts import Call, Message, make_text, reply_words, system_prompt
from harness.fleet import Failure

MEAN_REPLY_TOKENS = 300

# A sampler returns about so many calls. Their times have any unit.
Sampler = Callable[[Random, int], list[Call]]


@dataclass(frozen=True)
class Questions:
    """Single questions that arrive at random, each after one of some shared texts."""

    mean_tokens: int
    texts: int = 0
    text_tokens: int = 0

    def sample(self, random: Random, count: int) -> list[Call]:
        texts = [system_prompt(random, self.text_tokens) for _ in range(self.texts)]
        calls = []
        at = 0.0
        for _ in range(count):
            at += random.expovariate(1)
            shared = random.choice(texts) if texts else []
            tokens = round(self.mean_tokens * random.uniform(0.2, 1.8))
            question = Message("user", make_text(random, tokens // TOKENS_PER_WORD))
            reply = reply_words(random.expovariate(1 / MEAN_REPLY_TOKENS))
            calls.append(Call([*shared, question], reply, at))
        return calls


@dataclass(frozen=True)
class Load:
    title: str
    level: float  # a share of the pods' capacity; for agents, of their KV memory
    trace: str = ""  # its name in the folder of traces
    questions: Questions | None = None
    ranks: int = 1  # the workers behind each address


DOCUMENTS = Questions(2000, texts=64, text_tokens=20_000)
LOADS = {
    "agents": Load("Recorded coding agents", 0.9, trace="agents"),
    "synthetic": Load("Mooncake's synthetic trace", 0.6, trace="synthetic_trace.jsonl"),
    "documents": Load("Questions on 64 documents", 0.6, questions=DOCUMENTS),
    "ranks": Load("The documents on servers of four ranks", 0.6, questions=DOCUMENTS, ranks=4),
    "conversation": Load("Mooncake's conversation trace", 0.8, trace="conversation_trace.jsonl"),
    "hot": Load("One hot prefix", 0.6, questions=Questions(6000, texts=1, text_tokens=12_000)),
    "mixed": Load("Coding agents beside chats", 0.2),
    "unique": Load("Unique prompts", 0.6, questions=Questions(10_000)),
}


def pace(sample: Sampler, level: float, pods: int, seconds: float, seed: int) -> list[Call]:
    """Returns calls for about so many seconds, at a share of the pods' capacity."""
    count = 1000
    for _ in range(3):  # the capacity depends on the sample, and the sample's size on the capacity
        calls = sample(Random(seed), count)
        if len(calls) < 2:
            raise Failure("the load has too few requests: raise --seconds")
        rate = level * capacity.estimate(calls, pods)
        count = round(count * rate * seconds / len(calls))
    stretch = len(calls) / rate / calls[-1].at
    for call in calls:
        call.at *= stretch
    return calls


def build(name: str, traces: Path, pods: int, seconds: float, seed: int) -> list[Call]:
    load = LOADS[name]
    if load.questions:
        return pace(load.questions.sample, load.level, pods, seconds, seed)
    if name == "mixed":
        return mixed.sample(Random(seed), load.level * pods * CACHE_WORDS, seconds)
    if name == "agents":
        return agents.sample(traces / load.trace, Random(seed), load.level * pods * CACHE_WORDS, seconds)
    return pace(partial(mooncake.sample, traces / load.trace), load.level, pods, seconds, seed)
