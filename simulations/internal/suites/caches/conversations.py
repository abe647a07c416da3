"""Reads or generates the shapes of coding conversations, and fills them with text."""

import itertools
import json
from collections.abc import Iterator
from pathlib import Path
from random import Random
from statistics import mean
from typing import NamedTuple

from benchmarks.routing.agents import REWRITTEN_BLOCKS
from benchmarks.routing.prompts import Message, branch, count_words, make_text
from suites.caches.engine import REGION_TOKENS

SAMPLE_SIZE = 300
LONGEST_PAUSE = 60
LONGEST_TOKENS = 250_000  # a recorded conversation ends before it exceeds this
COMPACTION_TOKENS = 180_000
SYSTEM_TOKENS = 12_000
MESSAGE_TOKENS = 20_000


class Turn(NamedTuple):
    pause: float  # since the last reply
    prompt: int
    reply: int
    parent: int  # the index of the turn whose prompt this one begins like
    shared: int  # for so many tokens


Conversation = list[Turn]


def read_trace(path: Path) -> Conversation:
    """Reads one of WEKA's traces, without its subagents."""
    trace = json.loads(path.read_text())
    turns: Conversation = []
    last_use: dict[int, int] = {}  # the index of a turn, by block
    for row in trace["requests"]:
        if not (blocks := row.get("hash_ids")):
            continue
        if row["in"] + row["out"] > LONGEST_TOKENS:
            break
        known = list(itertools.takewhile(last_use.__contains__, blocks))
        parent = last_use[known[-1]] if known else 0
        shared = len(known) * trace["block_size"]
        if known and shared + REWRITTEN_BLOCKS * trace["block_size"] >= turns[parent].prompt:
            shared = turns[parent].prompt
        last_use.update(dict.fromkeys(blocks, len(turns)))
        turns.append(Turn(min(row.get("think_time") or 0, LONGEST_PAUSE), row["in"], row["out"], parent, shared))
    return turns


def generate(random: Random) -> Conversation:
    """Returns a conversation whose lengths and pauses resemble the recorded ones."""

    def draw(median: int, spread: float, most: int) -> int:
        return min(most, 1 + int(median * random.lognormvariate(0, spread)))

    turns = [Turn(0, draw(50_000, 0.7, COMPACTION_TOKENS), 200, 0, 0)]
    for parent in range(draw(45, 1, 500)):
        shared = turns[-1].prompt
        prompt = shared + draw(700, 1.3, 60_000)
        if prompt > COMPACTION_TOKENS:
            shared, prompt = SYSTEM_TOKENS, SYSTEM_TOKENS + draw(20_000, 0.3, 60_000)
        turns.append(Turn(draw(11, 1.6, LONGEST_PAUSE), prompt, draw(220, 1.1, 16_000), parent, shared))
    return turns


def sample(traces: list[Path], seed: int) -> list[Conversation]:
    """Returns some of the traces, or generated conversations if there are none."""
    random = Random(seed)
    if not traces:
        return [generate(random) for _ in range(SAMPLE_SIZE)]
    chosen = random.sample(traces, min(SAMPLE_SIZE, len(traces)))
    return [turns for turns in map(read_trace, chosen) if len(turns) > 1]


def count_users(conversations: list[Conversation], share: float) -> int:
    """Returns the number of users whose contexts are this share of a region's caches, on average."""
    return round(share * REGION_TOKENS / mean(turn.prompt for turns in conversations for turn in turns))


def choose_openings(conversations: list[Conversation], users: int, random: Random) -> list[tuple[Conversation, int]]:
    """Returns the conversation and turn at which each user begins. Their lengths are spread like those of all turns."""
    places = [(turns, index) for turns in conversations for index in range(len(turns))]
    places.sort(key=lambda place: place[0][place[1]].prompt)
    openings = [places[int((user + random.random()) * len(places) / users)] for user in range(users)]
    random.shuffle(openings)
    return openings


def extend(random: Random, history: list[Message], tokens: int) -> list[Message]:
    """Returns a prompt of about so many tokens, which adds at least one question to the history."""
    messages = list(history) or [Message("system", make_text(random, min(SYSTEM_TOKENS, tokens // 2)))]
    while True:
        roles = ("assistant", "user") if messages[-1].role == "user" else ("user",)
        each = (tokens - count_words(messages)) // len(roles)
        messages += [Message(role, make_text(random, max(1, min(each, MESSAGE_TOKENS)))) for role in roles]
        if each <= MESSAGE_TOKENS:
            return messages


def write_prompts(random: Random, turns: Conversation, first: int) -> Iterator[tuple[Turn, list[Message]]]:
    prompts: dict[int, list[Message]] = {}
    for index, turn in enumerate(turns[first:], first):
        history = prompts.get(turn.parent, []) if turn.shared else []
        if history and turn.shared < turns[turn.parent].prompt:
            history = branch(random, history, turn.shared, words=0)
        prompts[index] = extend(random, history, turn.prompt)
        yield turn, prompts[index]
