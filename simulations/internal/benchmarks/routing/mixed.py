"""Generates coding agents that share a long system prompt and start one by one, beside short chats."""

from random import Random

from benchmarks.routing.agents import FAST_TURN_SECONDS, SPARE_TURNS
from benchmarks.routing.engine import CONTEXT_WORDS, TOKENS_PER_WORD, WORD_BYTES
from benchmarks.routing.prompts import (
    LONGEST_REPLY_WORDS,
    Call,
    Message,
    count_words,
    make_text,
    next_turn,
    reply_words,
)

# Routers see as many bytes as a real agent sends. To the engine, they stand for eight times the real tokens.
SYSTEM_BYTES = 40_000
RAMP_SHARE = 0.4  # of the run
USUAL_HISTORY_WORDS = 10_000 // TOKENS_PER_WORD
TASK_TOKENS = 1000
TURN_TOKENS = 800
REPLY_TOKENS = 200
PAUSE_SECONDS = 4
CHAT_TOKENS = 200
CHATS_PER_AGENT_SECOND = 1 / 24


def vary(random: Random, mean: float) -> float:
    return mean * random.uniform(0.5, 1.5)


def make_question(random: Random, mean_tokens: int) -> Message:
    return Message("user", make_text(random, round(vary(random, mean_tokens) / TOKENS_PER_WORD)))


def append_agent(calls: list[Call], random: Random, system: Message, start: float, end: float) -> None:
    calls.append(Call([system, make_question(random, TASK_TOKENS)], reply_words(vary(random, REPLY_TOKENS)), start))
    for _ in range(int((end - start) / FAST_TURN_SECONDS) + SPARE_TURNS):
        words = count_words(calls[-1].messages) + round(vary(random, TURN_TOKENS) / TOKENS_PER_WORD)
        messages = next_turn(random, calls[-1], words)
        if words + 2 * len(messages) + LONGEST_REPLY_WORDS > CONTEXT_WORDS:  # the template marks each message
            messages = [system, make_question(random, TASK_TOKENS)]
        reply = reply_words(vary(random, REPLY_TOKENS))
        calls.append(Call(messages, reply, after=len(calls) - 1, pause=vary(random, PAUSE_SECONDS)))


def sample(random: Random, context_words: float, seconds: float) -> list[Call]:
    """Returns chats, and as many agents as usually have so many words of their own between them."""
    system = Message("system", make_text(random, SYSTEM_BYTES // WORD_BYTES))
    agents = round(context_words / USUAL_HISTORY_WORDS)
    calls: list[Call] = []
    for order in range(agents):
        append_agent(calls, random, system, RAMP_SHARE * seconds * order / agents, seconds)
    for _ in range(round(CHATS_PER_AGENT_SECOND * agents * seconds)):
        reply = reply_words(vary(random, REPLY_TOKENS))
        calls.append(Call([make_question(random, CHAT_TOKENS)], reply, random.uniform(0, seconds)))
    return calls
