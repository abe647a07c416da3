"""Sizes the loads of the other suites for one region's clients.

Prompts have their real size, because Rhumb has thresholds in bytes: a word of a prompt is one token.
"""

import itertools
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from random import Random
from statistics import mean
from typing import NamedTuple

from benchmarks.regions.situations import RAMP_END
from benchmarks.routing import agents, engine
from benchmarks.routing.loads import Questions
from benchmarks.routing.prompts import Call, Message, make_text, reply_words
from suites.caches.conversations import SYSTEM_TOKENS, Conversation, choose_openings, write_prompts

CACHE_TOKENS = engine.CACHE_WORDS * engine.TOKENS_PER_WORD
UNSTREAMED = "unstreamed"  # a kind of session
CLIENTS_PER_POD = 10
SHORTEST_CONVERSATION = 10  # turns
QUESTION_TOKENS = 2000
CHAT_TOKENS = 500
CHAT_REPLY_FACTOR = 2
CHAT_SEQUENCES = 12  # so that few requests fill a pod

# Requests a second that fill a pod: 90% of its memory if they shared no text, and CHAT_SEQUENCES.
DOCUMENT_RATE = 1.32
CHAT_RATE = 1.38

TOOLS = Message("system", make_text(Random("tools"), SYSTEM_TOKENS))
DOCUMENTS = [Message("system", make_text(Random(number), 20_000)) for number in range(32)]


@dataclass(frozen=True)
class Demand:
    pods: float
    seconds: float
    conversations: list[Conversation]


class Turn(NamedTuple):
    call: Call
    conversation: str = ""


class Session(NamedTuple):
    """Calls of one client, each of which waits for the previous response."""

    client: int
    turns: list[Turn]
    kind: str


def fit_context(conversations: list[Conversation]) -> list[Conversation]:
    """Ends each conversation before it outgrows the model, and drops the short ones."""
    limit = agents.PROMPT_TOKENS.stop
    shortened = (list(itertools.takewhile(lambda turn: turn.prompt < limit, turns)) for turns in conversations)
    return [turns for turns in shortened if len(turns) >= SHORTEST_CONVERSATION]


def converse(random: Random, demand: Demand, turns: Conversation, first: int) -> Iterator[Turn]:
    while True:
        name = random.randbytes(8).hex()
        for turn, messages in write_prompts(random, turns, first):
            pause = min(turn.pause, agents.LONGEST_PAUSE)
            yield Turn(Call([TOOLS, *messages[1:]], reply_words(turn.reply), pause=pause), name)
        turns, first = random.choice(demand.conversations), 0


def sample_agents(random: Random, demand: Demand) -> Iterator[Session]:
    own_tokens = mean(turn.prompt for turns in demand.conversations for turn in turns) - SYSTEM_TOKENS
    users = max(1, round(demand.pods * CACHE_TOKENS / own_tokens))
    count = int(demand.seconds / agents.FAST_TURN_SECONDS) + agents.SPARE_TURNS
    for user, opening in enumerate(choose_openings(demand.conversations, users, random)):
        turns = list(itertools.islice(converse(random, demand, *opening), count))
        turns[0].call.at = RAMP_END * demand.seconds * user / users
        yield Session(user, turns, "agents")


def sample_questions(random: Random, demand: Demand, tokens: int, pod_rate: float) -> Iterator[Call]:
    rate = pod_rate * demand.pods
    ample_count = round(2 * rate * demand.seconds)
    for call in Questions(tokens * engine.TOKENS_PER_WORD).sample(random, ample_count):
        call.at /= rate
        if random.uniform(0, RAMP_END * demand.seconds) < call.at < demand.seconds:
            yield call


def assign_client(random: Random, demand: Demand, call: Call, kind: str) -> Session:
    return Session(random.randrange(round(CLIENTS_PER_POD * demand.pods)), [Turn(call)], kind)


def sample_documents(random: Random, demand: Demand) -> Iterator[Session]:
    for call in sample_questions(random, demand, QUESTION_TOKENS, DOCUMENT_RATE):
        call.messages.insert(0, random.choice(DOCUMENTS))
        yield assign_client(random, demand, call, "documents")


def sample_chats(random: Random, demand: Demand) -> Iterator[Session]:
    for call in sample_questions(random, demand, CHAT_TOKENS, CHAT_RATE):
        call.reply_words *= CHAT_REPLY_FACTOR
        yield assign_client(random, demand, call, "chats")


def sample_mixed(random: Random, demand: Demand) -> Iterator[Session]:
    """Halves each load, because chats take almost nothing from pods that have all their sequences."""
    for sample in (sample_agents, sample_documents, sample_chats):
        yield from sample(random, replace(demand, pods=demand.pods / 2))


def unstream(random: Random, sessions: Iterable[Session], share: float) -> Iterator[Session]:
    for session in sessions:
        yield session._replace(kind=UNSTREAMED) if random.random() < share else session


LOADS = {"agents": sample_agents, "documents": sample_documents, "chats": sample_chats, "mixed": sample_mixed}
