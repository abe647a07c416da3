"""Runs the differential suite on vLLM with the whole model."""

from harness.fleet import HARNESS, Fleet
from suites.differential.explained import FOR_ALL_ENGINES
from suites.differential.suite import CLIENTS, MODEL, compare_paths, start_paths
from suites.vllm.pod import Pod

# Sampling is greedy and the prefix cache is off, so equal requests get equal responses.
FLAGS = ("--max-model-len", "4096", "--no-enable-prefix-caching")
CHAT_FLAGS = (
    *("--override-generation-config", '{"temperature": 0}', "--chat-template", str(HARNESS / "models/tools.jinja")),
    *("--enable-auto-tool-choice", "--tool-call-parser", "hermes"),
)
POOLING_FLAGS = ("--runner", "pooling", "--convert", "embed", "--hf-overrides", '{"num_hidden_layers": 2}')
OPENAI_CLIENTS = [client for client in CLIENTS if not client.startswith("triton")]


def differential(fleet: Fleet, clients: list[str] | None, cases: str) -> str:
    chats = [Pod(fleet, f"vllm-{n}", fleet.host(2, n), MODEL) for n in (1, 2)]
    pooling = Pod(fleet, "pooling", fleet.host(3, 1), "reranker")
    for pod in chats:
        pod.start((*FLAGS, *CHAT_FLAGS), {})
    pooling.start((*FLAGS, *POOLING_FLAGS), {})
    for pod in (*chats, pooling):
        pod.wait_until_ready()
    targets = start_paths(fleet, "vllm", [pod.config for pod in chats], pooling.config, tritons=[])
    whole = not clients and not cases
    return compare_paths(fleet, targets, clients or OPENAI_CLIENTS, cases, FOR_ALL_ENGINES, whole)
