"""Builds chats of given lengths that share given amounts of text."""

from dataclasses import dataclass
from random import Random
from typing import Any, NamedTuple

from benchmarks.routing.engine import MODEL, TOKENS_PER_WORD, VOCABULARY, WORD_BYTES

LONGEST_REPLY_WORDS = 1024 // TOKENS_PER_WORD
# A text begins with a few words of its own. The rest is cut from this stock, which is far quicker.
OWN_WORDS = 3
STOCK = " ".join(Random(0).choices(VOCABULARY, k=40_000))


class Message(NamedTuple):
    role: str
    content: str


@dataclass
class Call:
    messages: list[Message]
    reply_words: int
    at: float = 0
    after: int | None = None  # the index of the call that must end first
    pause: float = 0  # after that end

    def body(self) -> dict[str, Any]:
        return {
            "model": MODEL,
            "stream": True,
            "stream_options": {"include_usage": True},
            "max_tokens": self.reply_words,
            "ignore_eos": True,
            "messages": [message._asdict() for message in self.messages],
        }


def make_text(random: Random, words: int) -> str:
    start = WORD_BYTES * random.randrange(len(STOCK) // WORD_BYTES - words)
    end = start + WORD_BYTES * max(0, words - OWN_WORDS)
    own = random.choices(VOCABULARY, k=min(OWN_WORDS, max(1, words)))
    return " ".join([*own, STOCK[start:end]])


def system_prompt(random: Random, tokens: int) -> list[Message]:
    return [Message("system", make_text(random, tokens // TOKENS_PER_WORD))]


def count_words(messages: list[Message]) -> int:
    return sum(len(message.content) for message in messages) // WORD_BYTES


def reply_words(tokens: float) -> int:
    return max(1, min(LONGEST_REPLY_WORDS, round(tokens / TOKENS_PER_WORD)))


def next_turn(random: Random, last: Call, words: int) -> list[Message]:
    """Returns a prompt of so many words that adds a reply and a question to the last call's."""
    added = words - count_words(last.messages)
    replied = max(1, min(last.reply_words, added - 1))
    reply = Message("assistant", make_text(random, replied))
    question = Message("user", make_text(random, added - replied))
    return [*last.messages, reply, question]


def branch(random: Random, messages: list[Message], shared_words: int, words: int) -> list[Message]:
    """Returns a prompt of so many words, whose first ones are those of the messages."""
    prompt = []
    bytes_left = shared_words * WORD_BYTES
    for role, content in messages:
        if bytes_left > 0:
            prompt.append(Message(role, content[:bytes_left]))
            bytes_left -= len(content)
    if prompt and count_words(prompt) >= words:
        return prompt
    beginning = prompt.pop().content if prompt and prompt[-1].role == "user" else ""
    missing = words - count_words(prompt) - len(beginning) // WORD_BYTES
    return [*prompt, Message("user", beginning + make_text(random, missing))]
