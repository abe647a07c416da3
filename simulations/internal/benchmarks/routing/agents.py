"""Turns WEKA's recorded coding conversations into chats whose turns follow their answers."""

import itertools
import json
import os
from pathlib import Path
from random import Random
from statistics import mean
from typing import Any

from benchmarks.routing.engine import TOKENS_PER_WORD
from benchmarks.routing.prompts import Call, Message, branch, count_words, next_turn, reply_words, system_prompt
from harness.fleet import Failure

SYSTEM_TOKENS = 12_000  # tools and instructions, which all conversations share
PROMPT_TOKENS = range(13_001, 110_000)
SHORTEST_PAUSE = 0.1
LONGEST_PAUSE = 20
RAMP_SECONDS = 30
FAST_TURN_SECONDS = 5
USUAL_TURN_SECONDS = 15
SPARE_TURNS = 10
REWRITTEN_BLOCKS = 2  # a next turn may differ in so many of the last blocks

Row = dict[str, Any]


def choose_turns(trace: Row, random: Random, seconds: float) -> list[Row]:
    """Returns enough turns for the run, from a random one on, or none if the conversation is too short."""
    rows = [row for row in trace["requests"] if row.get("hash_ids") and row["in"] in PROMPT_TOKENS]
    needed = int(seconds / FAST_TURN_SECONDS)
    if len(rows) < needed:
        return []
    first = random.randrange(len(rows) - needed + 1)
    return rows[first : first + needed + SPARE_TURNS]


def append_turns(calls: list[Call], rows: list[Row], block_tokens: int, system: list[Message], random: Random) -> None:
    opening = branch(random, system, count_words(system), rows[0]["in"] // TOKENS_PER_WORD)
    calls.append(Call(opening, reply_words(rows[0]["out"])))
    for earlier, row in itertools.pairwise(rows):
        last = calls[-1]
        words = row["in"] // TOKENS_PER_WORD
        shared_blocks = len(os.path.commonprefix([earlier["hash_ids"], row["hash_ids"]]))
        keeps_history = shared_blocks >= len(earlier["hash_ids"]) - REWRITTEN_BLOCKS
        if keeps_history and words > count_words(last.messages):
            messages = next_turn(random, last, words)
        else:
            shared_words = max(count_words(system), shared_blocks * block_tokens // TOKENS_PER_WORD)
            messages = branch(random, last.messages, shared_words, words)
        pause = min(max(row.get("think_time") or 0, SHORTEST_PAUSE), LONGEST_PAUSE)
        calls.append(Call(messages, reply_words(row["out"]), after=len(calls) - 1, pause=pause))


def sample(folder: Path, random: Random, context_words: float, seconds: float) -> list[Call]:
    """Returns as many concurrent conversations as have so many words of their own between them."""
    files = sorted(folder.glob("*.json"))
    random.shuffle(files)
    system = system_prompt(random, SYSTEM_TOKENS)
    usual_turns = max(1, int(seconds / USUAL_TURN_SECONDS))
    calls: list[Call] = []
    words_left = context_words
    while words_left > 0:
        if not files:
            raise Failure(f"{folder} has too few long conversations for this load")
        trace = json.loads(files.pop(0).read_text())
        if rows := choose_turns(trace, random, seconds):
            append_turns(calls, rows, trace["block_size"], system, random)
            reached = calls[-len(rows) :][:usual_turns]
            words_left -= mean(count_words(call.messages) - count_words(system) for call in reached)
    openings = [call for call in calls if call.after is None]
    for order, call in enumerate(openings):
        call.at = RAMP_SECONDS * order / len(openings)
    return calls
