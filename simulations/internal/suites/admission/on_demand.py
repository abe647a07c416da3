"""A first burst, and the choice of a server that has the model loaded, on Ollama."""

import itertools
import random
import statistics
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, as_completed

from harness.fleet import POD_PORT, TOOLS, Fleet
from suites.admission.calls import chat, require, start_gateway
from suites.backends.client import MODEL
from suites.backends.engines import Ollama

OTHER_MODEL = "shallow"
BURST = 40
MOST_AHEAD = 12  # four calls in each server, and a turn or two


class SmallOllama(Ollama):
    """A server that has memory for one model."""

    def command(self, *arguments: str) -> list[str]:
        return ["env", "OLLAMA_MAX_LOADED_MODELS=1", *super().command(*arguments)]


def start(fleet: Fleet) -> tuple[list[SmallOllama], str]:
    pods = [SmallOllama(fleet, f"ollama-{n}", fleet.host(1, 10 + n)) for n in (1, 2)]
    for pod in pods:
        pod.start()
    modelfile = fleet.folder / "other"
    modelfile.write_text(f"FROM {TOOLS / 'model/shallow.gguf'}\nPARAMETER num_thread 1\n")
    subprocess.run(pods[0].command("create", OTHER_MODEL, "-f", str(modelfile)), check=True, capture_output=True)
    return pods, start_gateway(fleet, [{"name": pod.name, "openai": f"{pod.host}:{POD_PORT}"} for pod in pods]).url


def burst(fleet: Fleet) -> str:
    other_key = fleet.keygen("key", "other", "--keys", "keys.yaml")["token"]
    _, gateway = start(fleet)
    with ThreadPoolExecutor(BURST) as threads:
        job = [threads.submit(chat, gateway, fleet.key, MODEL, "Tell a story.", max_tokens=8) for _ in range(BURST)]
        next(as_completed(job))
        user = chat(gateway, other_key, MODEL, "Tell a story.", max_tokens=1, stream=True)
        ahead = sum(call.done() for call in job)
    took = max(call.result().took for call in job)
    seen = f"another key's chat began after {user.first:.1f} s and {ahead} calls, of {BURST} that took {took:.0f} s"
    return require(ahead <= MOST_AHEAD, seen)


def loading(fleet: Fleet) -> str:
    pods, gateway = start(fleet)
    models = random.Random(1).choices([MODEL, OTHER_MODEL], k=40)

    def mean_first_token(urls: Iterator[str]) -> float:
        calls = [chat(next(urls), fleet.key, model, "Hi", max_tokens=1, stream=True) for model in models]
        return statistics.fmean(call.first for call in calls)

    in_turn = mean_first_token(itertools.cycle(pod.url for pod in pods))  # as least connections does with idle servers
    ours = mean_first_token(itertools.repeat(gateway))
    return require(ours <= in_turn / 3, f"first tokens took {ours:.2f} s, and {in_turn:.2f} s with the servers in turn")
