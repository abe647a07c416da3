"""Conversations that share a long system prompt, on Ollama servers that each cache one conversation."""

import json
import random
import subprocess
import time
import urllib.request
from collections.abc import Sequence
from typing import NamedTuple

from harness.fleet import HARNESS, TOOLS, Fleet
from harness.launch import Serve, launch
from suites.admission.calls import require
from suites.backends.engines import Ollama

MODEL = "long-context"
CONTEXT_TOKENS = 8192  # the most that the model supports
SYSTEM_PROMPT_BYTES = 36_000
QUESTION_BYTES = 1500  # a request with a pasted file or a tool's result
REPLY_BYTES = 500
TURNS = 6
# Each word is one long token, so that a conversation of about 48 kB fits the context.
WORDS = ("function", "request", "server", "change", "project", "should", "return", "before", "message", "example")


class Turn(NamedTuple):
    server: str
    seconds: float
    prompt_tokens: int


def make_text(seed: str, size: int) -> str:
    return " ".join(random.Random(seed).choices(WORDS, k=size))[:size]


class Conversation:
    """A chat whose history has scripted replies, so that every run sends the same prompts."""

    def __init__(self, name: str, gateway: str, servers: Sequence[Ollama]) -> None:
        self.name = name
        self.gateway = gateway
        self.servers = servers
        self.messages = [{"role": "system", "content": make_text("system", SYSTEM_PROMPT_BYTES)}]
        self.turns: list[Turn] = []

    def take_turn(self) -> None:
        label = f"{self.name}{len(self.turns) + 1}"
        self.messages.append({"role": "user", "content": make_text(f"question {label}", QUESTION_BYTES)})
        turn = self.send()
        print(f"  {label}: {turn.server}, {turn.seconds:.2f} s, {turn.prompt_tokens} prompt tokens", flush=True)
        word_count = sum(len(message["content"].split()) for message in self.messages)
        require(turn.prompt_tokens >= word_count, f"Ollama truncated the prompt of turn {label}")
        self.turns.append(turn)
        self.messages.append({"role": "assistant", "content": make_text(f"reply {label}", REPLY_BYTES)})

    def send(self) -> Turn:
        """Streams a response to the messages, and finds its server in the servers' own logs."""
        body = {
            "model": MODEL,
            "messages": self.messages,
            "temperature": 0,
            "max_tokens": 8,
            "stream": True,
            "stream_options": {"include_usage": True},
        }
        headers = {"Content-Type": "application/json"}
        request = urllib.request.Request(self.gateway + "/v1/chat/completions", json.dumps(body).encode(), headers)
        served_before = {server: server.generations().requests for server in self.servers}
        began = time.monotonic()
        with urllib.request.urlopen(request, timeout=600) as response:
            events = [json.loads(line.removeprefix(b"data: ")) for line in response if line.startswith(b"data: {")]
        seconds = time.monotonic() - began
        used = [server.name for server in self.servers if server.generations().requests > served_before[server]]
        require(len(used) == 1, f"a turn should run on one server, but ran on {used}")
        return Turn(used[0], seconds, events[-1]["usage"]["prompt_tokens"])

    def used_servers(self) -> list[str]:
        """Leaves out the first turn, which the gateway cannot tell from an edit of the other conversation."""
        return sorted({turn.server for turn in self.turns[1:]})


def start_servers(fleet: Fleet) -> list[Ollama]:
    """Starts two servers with the shallow model, which reads the system prompt in seconds on one core."""
    servers = [Ollama(fleet, f"ollama-{n}", fleet.host(1, 10 + n)) for n in (1, 2)]
    for server in servers:
        server.start()
    template = (HARNESS / "models/ollama.template").read_text()
    modelfile = fleet.folder / MODEL
    modelfile.write_text(
        f"FROM {TOOLS / 'model/shallow.gguf'}\n"
        f'TEMPLATE """{template}"""\n'
        "PARAMETER num_thread 1\n"
        f"PARAMETER num_ctx {CONTEXT_TOKENS}\n"
    )
    subprocess.run(servers[0].command("create", MODEL, "-f", str(modelfile)), check=True, capture_output=True)
    return servers


def load_model(server: Ollama) -> None:
    body = json.dumps({"model": MODEL, "stream": False}).encode()
    with urllib.request.urlopen(server.url + "/api/generate", body, timeout=600) as response:
        response.read()


def shared_prompt(fleet: Fleet) -> str:
    servers = start_servers(fleet)
    for server in servers:
        load_model(server)  # a server that has to load the model is used a few turns later
    gateway = Serve("serve", fleet.host(2, 1), [server.url for server in servers])
    launch(fleet, gateway)
    conversations = [Conversation(name, gateway.url, servers) for name in "AB"]
    for _ in range(TURNS):
        for conversation in conversations:
            conversation.take_turn()
    first, second = (conversation.used_servers() for conversation in conversations)
    have_own_servers = len(first) == len(second) == 1 and first != second
    return require(have_own_servers, f"A ran on {' and '.join(first)}; B ran on {' and '.join(second)}")
