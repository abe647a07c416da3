"""Turns Mooncake's traces, which give each prompt's length and the IDs of its blocks, into chats."""

import itertools
import json
import zlib
from pathlib import Path
from random import Random
from typing import Any

from benchmarks.routing.engine import CONTEXT_WORDS, TOKENS_PER_WORD
from benchmarks.routing.prompts import LONGEST_REPLY_WORDS, Call, branch, next_turn, reply_words, system_prompt

BLOCK_TOKENS = 512
BLOCK_WORDS = BLOCK_TOKENS // TOKENS_PER_WORD
WINDOW_MS = 20 * 60 * 1000
LONGEST_PROMPT_WORDS = CONTEXT_WORDS - 2 * LONGEST_REPLY_WORDS

Row = dict[str, Any]


def count_common_blocks(rows: list[Row]) -> int:
    """Returns 1 if most prompts begin with block 0, which is then a system prompt."""
    return int(sum(row["hash_ids"][0] == 0 for row in rows) > len(rows) / 2)


def sample_conversations(rows: list[Row], random: Random, count: int, common_blocks: int) -> list[Row]:
    """Returns about count rows from one window of the trace. Rows with the same beginning stay together."""
    begin = random.uniform(0, max(0, rows[-1]["timestamp"] - WINDOW_MS))
    window = [row for row in rows if begin <= row["timestamp"] < begin + WINDOW_MS]
    salt = random.random()

    def is_chosen(row: Row) -> bool:
        beginning = row["hash_ids"][: common_blocks + 1]
        return zlib.crc32(f"{salt}{beginning}".encode()) < count / len(window) * 2**32

    return list(filter(is_chosen, window))


def spread_within_ticks(rows: list[Row], random: Random) -> None:
    """Undoes the bursts that a trace's coarse clock would cause."""
    times = sorted({row["timestamp"] for row in rows})
    tick = min((later - earlier for earlier, later in itertools.pairwise(times)), default=1)
    for row in rows:
        row["timestamp"] += random.uniform(0, tick)
    rows.sort(key=lambda row: row["timestamp"])


def includes_reply(row: Row, earlier: Row) -> bool:
    """Tells a next turn from another question on the same document, which has about the same length."""
    growth = row["input_length"] - earlier["input_length"]
    return bool(growth >= max(64, 0.9 * earlier["output_length"]))


def sample(path: Path, random: Random, count: int) -> list[Call]:
    trace = [json.loads(line) for line in path.read_text().splitlines()]
    common_blocks = count_common_blocks(trace)
    rows = sample_conversations(trace, random, count, common_blocks)
    spread_within_ticks(rows, random)
    system = system_prompt(random, BLOCK_TOKENS) * common_blocks
    calls: list[Call] = []
    latest_with: dict[int, Call] = {}  # by block
    latest_ending_in: dict[int, int] = {}  # a call's index, by its last whole block
    for index, row in enumerate(rows):
        blocks = row["hash_ids"]
        words = min(row["input_length"] // TOKENS_PER_WORD, LONGEST_PROMPT_WORDS)
        known = list(itertools.takewhile(latest_with.__contains__, blocks))
        earlier = latest_ending_in.get(known[-1]) if len(known) > common_blocks else None
        call = Call([], reply_words(row["output_length"]), at=row["timestamp"] - rows[0]["timestamp"])
        if earlier is not None and includes_reply(row, rows[earlier]):
            call.messages = next_turn(random, calls[earlier], words)
            call.after = earlier
        elif known:
            shared_words = min(words, len(known) * BLOCK_WORDS)
            call.messages = branch(random, latest_with[known[-1]].messages, shared_words, words)
        else:
            call.messages = branch(random, system, BLOCK_WORDS, words)
        calls.append(call)
        latest_with.update(dict.fromkeys(blocks, call))
        if whole_blocks := row["input_length"] // BLOCK_TOKENS:
            latest_ending_in[blocks[whole_blocks - 1]] = index
    return calls
