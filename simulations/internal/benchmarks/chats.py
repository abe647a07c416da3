"""Generates seeded multi-turn chats, sends them to a router and measures the responses."""

import json
import random
import threading
import time
import urllib.request
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any

from harness.fleet import Failure

MODEL = "smol"
CHAT_PATH = "/v1/chat/completions"

# Each of these is one token, so that lengths in words are lengths in tokens.
WORDS = (
    *("air", "book", "city", "door", "east", "farm", "game", "hill", "iron", "job", "king", "lake", "map", "night"),
    *("oil", "park", "rain", "road", "salt", "ship", "song", "star", "time", "tree", "wall", "water", "wind", "year"),
)

# Lengths in words. With its markup a turn adds over 64 tokens. For fewer, llama.cpp uses a slower attention
# kernel, with which a cache hit takes longer than a miss.
SYSTEM_WORDS = 90
OPENING_WORDS = 130
REPLY_WORDS = 28
FOLLOW_UP_WORDS = 28

# The system prompt is 42% of a conversation's first request. A match above this share of a prompt therefore
# belongs to the conversation itself.
OWN_PREFIX_SHARE = 0.45

OUTPUT_TOKENS = 1
TIMEOUT_SECONDS = 120


@dataclass(frozen=True)
class Turn:
    """One request: the whole history of a conversation up to a user message."""

    conversation: int
    path: str
    fields: dict[str, Any]


@dataclass(frozen=True)
class Sample:
    """One response's time to first token, and the engine's counts of its prompt tokens."""

    seconds: float
    prompt_tokens: int
    cached_tokens: int


def message(role: str, words: int, rng: random.Random) -> dict[str, str]:
    return {"role": role, "content": " ".join(rng.choices(WORDS, k=words))}


SYSTEM_PROMPT = message("system", SYSTEM_WORDS, random.Random(0))


def conversation(number: int, turns: int, rng: random.Random) -> list[Turn]:
    """Returns a conversation's requests. Its replies are scripted, so that every router gets the same prompts."""
    messages = [SYSTEM_PROMPT, message("user", OPENING_WORDS, rng)]
    for _ in range(turns - 1):
        messages += [message("assistant", REPLY_WORDS, rng), message("user", FOLLOW_UP_WORDS, rng)]
    return [Turn(number, CHAT_PATH, {"messages": messages[: 2 * n]}) for n in range(1, turns + 1)]


def schedule(seed: int, conversations: int, turns: int, active: int) -> list[Turn]:
    """Interleaves conversations at random, with at most active of them under way at a time."""
    rng = random.Random(seed)
    remaining = [conversation(number, turns, rng) for number in range(conversations)]
    order = []
    while remaining:
        index = rng.randrange(min(active, len(remaining)))
        order.append(remaining[index].pop(0))
        if not remaining[index]:
            del remaining[index]
    return order


def post(url: str, body: dict[str, Any], key: str = "") -> Any:
    headers = {"Content-Type": "application/json", "Authorization": f"Bearer {key}"}
    request = urllib.request.Request(url, json.dumps(body).encode(), headers)
    return urllib.request.urlopen(request, timeout=TIMEOUT_SECONDS)


def tokenize(pod_url: str, turn: Turn) -> Turn:
    """Returns the turn as a text completion whose prompt is the token IDs that the pod derives from the chat."""
    with post(f"{pod_url}/apply-template", turn.fields) as response:
        text = json.load(response)["prompt"]
    with post(f"{pod_url}/tokenize", {"content": text}) as response:
        return Turn(turn.conversation, "/v1/completions", {"prompt": json.load(response)["tokens"]})


def has_text(event: dict[str, Any]) -> bool:
    return any(choice.get("text") or choice.get("delta", {}).get("content") for choice in event.get("choices", []))


def send(base_url: str, turn: Turn, key: str = "") -> Sample:
    """Streams a response. Its first token is the first event with text, not the earlier one with only the role."""
    body = {"model": MODEL, "max_tokens": OUTPUT_TOKENS, "stream": True, "stream_options": {"include_usage": True}}
    seconds, usage = None, None
    started = time.perf_counter()
    try:
        with post(base_url + turn.path, body | turn.fields, key) as response:
            for line in response:
                if line.startswith(b"data: {"):
                    event = json.loads(line.removeprefix(b"data: "))
                    if seconds is None and has_text(event):
                        seconds = time.perf_counter() - started
                    usage = event.get("usage") or usage
    except OSError as error:
        raise Failure(f"a request to {base_url} failed: {error}") from error
    if seconds is None or usage is None:
        raise Failure(f"a response from {base_url} has no text or no token counts")
    return Sample(seconds, usage["prompt_tokens"], usage["prompt_tokens_details"]["cached_tokens"])


def replay(base_url: str, turns: Sequence[Turn], clients: int, key: str) -> list[Sample]:
    """Sends the turns in order from concurrent clients, but never two of one conversation at once."""
    waiting = list(turns)
    busy: set[int] = set()
    samples: list[Sample] = []
    lock = threading.Lock()

    def take() -> Turn | None:
        with lock:
            turn = next((turn for turn in waiting if turn.conversation not in busy), None)
            if turn:
                waiting.remove(turn)
                busy.add(turn.conversation)
            return turn

    def run_client() -> None:
        # A client that finds only busy conversations can stop: the clients that hold those will finish them.
        while turn := take():
            sample = send(base_url, turn, key)
            with lock:
                samples.append(sample)
                busy.remove(turn.conversation)

    with ThreadPoolExecutor(clients) as pool:
        try:
            for client in [pool.submit(run_client) for _ in range(clients)]:
                client.result()
        finally:
            with lock:
                waiting.clear()  # After a failure or a signal, the other clients stop too.
    return samples
