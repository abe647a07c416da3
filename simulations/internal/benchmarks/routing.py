"""Compares routers by prefix cache hits and time to first token, with multi-turn chats on llama-server pods."""

import argparse
import os
import shlex
import sys
import time
from pathlib import Path
from typing import Any

from benchmarks import chats, scores
from benchmarks.routers import ROUTERS, Router, Site
from harness.fleet import ROOT, TOOLS, Failure, Fleet, http_url, open_fleet

# A slot's context in tokens. It holds a conversation of MAX_TURNS.
SLOT_TOKENS = 1024
MAX_TURNS = 12


def start_pods(fleet: Fleet, options: argparse.Namespace) -> list[dict[str, Any]]:
    """Starts pods that each cache one conversation per slot, and evict the least recently used."""
    # The BLAS library would otherwise use every core for each pod.
    os.environ["MKL_NUM_THREADS"] = os.environ["OPENBLAS_NUM_THREADS"] = os.environ["OMP_NUM_THREADS"] = "1"
    flags = [
        *("--model", str(options.model.resolve()), "--cache-prompt", "--ignore-eos"),
        *("--parallel", str(options.slots), "--ctx-size", str(options.slots * SLOT_TOKENS)),
        # At the default, 0.1, a new conversation overwrites any other that has the same system prompt.
        *("--slot-prompt-similarity", str(chats.OWN_PREFIX_SHARE)),
    ]
    return [fleet.start_llama(f"pod-{n}", fleet.host(1, 10 + n), chats.MODEL, *flags) for n in range(options.pods)]


def reset_caches(pods: list[dict[str, Any]], slots: int) -> None:
    """Leaves only the system prompt in every slot, as on pods that have been serving other conversations."""
    messages = [chats.SYSTEM_PROMPT, {"role": "user", "content": "reset"}]
    for pod in pods:
        for slot in range(slots):
            turn = chats.Turn(0, chats.CHAT_PATH, {"messages": messages, "id_slot": slot})
            chats.send(f"http://{pod['openai']}", turn)


def measure(router: Router, site: Site, turns: list[chats.Turn], options: argparse.Namespace) -> list[chats.Sample]:
    """Sends the turns through a newly started router, which therefore remembers nothing of earlier rounds."""
    fleet = site.fleet
    if router.needs_token_ids:
        turns = [chats.tokenize(f"http://{site.pods[0]['openai']}", turn) for turn in turns]
    reset_caches(site.pods, options.slots)
    pods = set(fleet.processes)
    router.start(site)
    # A router may still be starting up after it reports ready, and would take processor time from the pods.
    fleet.wait_until_idle()
    samples = chats.replay(http_url(site.host), turns, options.clients, fleet.key)
    router.check(site)
    fleet.check_running()
    fleet.kill(*fleet.processes.keys() - pods)
    return samples


def run(fleet: Fleet, options: argparse.Namespace) -> dict[str, list[list[chats.Sample]]]:
    site = Site(fleet, fleet.host(1, 1), start_pods(fleet, options), shlex.split(options.peer_flags))
    names: list[str] = options.routers
    results: dict[str, list[list[chats.Sample]]] = {name: [] for name in names}
    for number in range(options.rounds):
        turns = chats.schedule(options.seed + number, options.conversations, options.turns, options.active)
        first = number % len(names)
        for name in names[first:] + names[:first]:
            started = time.monotonic()
            samples = measure(ROUTERS[name], site, turns, options)
            results[name].append(samples)
            print(
                f"round {number + 1} of {options.rounds}, {name}: {scores.hit_percent(samples):.1f}% cache hits,",
                f"TTFT p50 {scores.ttft_ms(0.5, samples):.0f} ms, in {time.monotonic() - started:.0f} s",
                file=sys.stderr,
            )
        tokens = {name: sum(sample.prompt_tokens for sample in rounds[-1]) for name, rounds in results.items()}
        if len(set(tokens.values())) > 1:
            raise Failure(f"the pods did not get the same work from every router; prompt tokens: {tokens}")
    return results


def positive(text: str) -> int:
    if not text.isdecimal() or int(text) < 1:
        raise argparse.ArgumentTypeError(f"{text!r} is not a positive integer")
    return int(text)


def router_names(text: str) -> list[str]:
    names = list(dict.fromkeys(text.split(",")))
    for name in names:
        if name not in ROUTERS:
            raise argparse.ArgumentTypeError(f"unknown router {name!r}: must be one of {', '.join(ROUTERS)}")
    return names


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    add = parser.add_argument
    add("--rhumb", type=Path, default=ROOT / "bin/rhumb", help="the binary to run")
    add("--routers", type=router_names, default=",".join(ROUTERS), help="routers to compare, separated by commas")
    add("--rounds", type=positive, default=6, help="runs per router")
    add("--seed", type=int, default=1, help="seed of the first round's conversations")
    add("--conversations", type=positive, default=20, help="conversations per round")
    add("--turns", type=positive, default=5, help=f"requests per conversation, at most {MAX_TURNS}")
    add("--active", type=positive, default=12, help="conversations under way at a time")
    add("--clients", type=positive, default=3, help="concurrent requests")
    add("--pods", type=positive, default=3, help="llama-server processes, of one thread each")
    add("--slots", type=positive, default=8, help="conversations that one pod can cache")
    add("--model", type=Path, default=TOOLS / "model/shallow.gguf", help="the GGUF file that the pods load")
    add("--peer-flags", default="", help="more flags for sglang-router and vllm-router")
    options = parser.parse_args()
    if options.turns > MAX_TURNS:
        parser.error(f"--turns must be at most {MAX_TURNS}, so that a conversation fits in a slot")
    return options


def main() -> None:
    options = parse_options()
    with open_fleet(options.rhumb, "routing") as fleet:
        results = run(fleet, options)
    print(
        f"{options.pods} pods of {options.slots} slots, {options.clients} clients and {options.rounds} rounds of",
        f"{options.conversations} conversations with {options.turns} turns, up to {options.active} at a time.",
    )
    if any(ROUTERS[name].peer for name in results):
        print("Ratios are to the best peer in that measure: the median of the rounds, and their range.")
    # Token IDs spare the engine its chat template and tokenizer, so the two forms are not comparable.
    for title, token_ids in (("Chats as text", False), ("Chats as token IDs", True)):
        group = {name: rounds for name, rounds in results.items() if ROUTERS[name].needs_token_ids == token_ids}
        if group:
            print(f"\n{title}:\n\n{scores.table(group, [name for name in group if ROUTERS[name].peer])}")


if __name__ == "__main__":
    main()
