"""Runs the ollama command and Ollama's Python client through Rhumb, and directly."""

import json
import re
import subprocess
from typing import Any

from harness.fleet import SUITES, TOOLS, Failure
from harness.launch import wait_for_ready_rows
from harness.observe import wait_until
from suites.backends.client import MODEL
from suites.backends.comparison import Backends
from suites.backends.engines import Ollama
from suites.backends.gateway import Gateway

BRIEF, EMBEDDER = "brief", "embedder"
TIMEOUT_SECONDS = 600

Tokens = tuple[int, int]

# Writes a copy of a model with a pooling type, by which Ollama recognizes a model for embeddings.
ADD_POOLING = """
import sys, gguf
from gguf.scripts.gguf_new_metadata import MetadataDetails, copy_with_new_metadata
pooling = {"llama.pooling_type": MetadataDetails(gguf.GGUFValueType.UINT32, gguf.PoolingType.MEAN)}
copy_with_new_metadata(gguf.GGUFReader(sys.argv[1]), gguf.GGUFWriter(sys.argv[2], "llama"), pooling, [])
"""


def create_models(pod: Ollama) -> None:
    """Creates BRIEF, because the command has no options for sampling, and EMBEDDER."""
    folder = pod.fleet.folder
    pooled = folder / "pooled.gguf"
    python, source = TOOLS / "convert/bin/python", TOOLS / "model/shallow.gguf"
    subprocess.run([python, "-c", ADD_POOLING, source, pooled], capture_output=True, check=True)
    for name, modelfile in {
        BRIEF: f"FROM {MODEL}\nPARAMETER temperature 0\nPARAMETER num_predict 12\n",
        EMBEDDER: f"FROM {pooled}\nPARAMETER num_thread 1\n",
    }.items():
        (folder / name).write_text(modelfile)
        subprocess.run(pod.command("create", name, "-f", str(folder / name)), capture_output=True, check=True)


def command(pod: Ollama, url: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    line = ["env", f"HOME={pod.fleet.folder}", f"OLLAMA_HOST={url}", str(TOOLS / "ollama/bin/ollama"), *arguments]
    return subprocess.run(line, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)


def use_command(pod: Ollama, url: str) -> tuple[dict[str, Any], list[Tokens]]:
    """Returns what each command printed, apart from times, and the tokens that Ollama reported."""

    def run(*arguments: str) -> subprocess.CompletedProcess[str]:
        done = command(pod, url, *arguments)
        if done.returncode or not done.stdout.strip():
            raise Failure(f"ollama {' '.join(arguments)} at {url} failed: {done.stderr[-500:]}")
        return done

    def table(subcommand: str) -> list[list[str]]:
        return sorted(re.split(r"\s{2,}", row.strip())[:-1] for row in run(subcommand).stdout.splitlines())

    answer = run("run", "--verbose", BRIEF, "Name three colors.")
    prompt, output = map(int, re.findall(r"eval count: +(\d+)", answer.stderr))
    printed = {
        "run": answer.stdout,
        "list": table("list"),
        "ps": table("ps"),
        "show": sorted(run("show", BRIEF).stdout.splitlines()),  # parameters come in random order
        "version": run("--version").stdout,
    }
    return printed, [(prompt, output)]


def use_client(url: str, token: str) -> tuple[dict[str, Any], list[Tokens]]:
    """Returns the result of each call, and the tokens that Ollama reported."""
    client = [str(TOOLS / "ollama-python/bin/python"), "-P", str(SUITES / "backends/ollama_client.py")]
    line = ["env", f"OLLAMA_HOST={url}", f"OLLAMA_API_KEY={token}", *client, BRIEF, EMBEDDER]
    done = subprocess.run(line, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
    if done.returncode:
        raise Failure(f"the Python client at {url} failed: {done.stderr[-1000:]}")
    results = json.loads(done.stdout)
    if failed := [name for name, parts in results.items() if isinstance(parts, int) != (name == "absent")]:
        raise Failure(f"the Python client at {url} got {[(name, results[name]) for name in failed]}")
    for name in ("modelfile", "parameters"):  # parameters come in random order
        results["show"][0][name] = sorted(results["show"][0][name].splitlines())
    for name in ("list", "ps"):
        results[name][0]["models"].sort(key=lambda model: model["model"])
    finals = [parts[-1] for parts in results.values() if isinstance(parts, list) and "prompt_eval_count" in parts[-1]]
    return results, [(final["prompt_eval_count"], final.get("eval_count", 0)) for final in finals]


def check_equal(direct: dict[str, Any], proxied: dict[str, Any]) -> None:
    for name, wanted in direct.items():
        if proxied[name] != wanted:
            raise Failure(f"{name} gave {str(proxied[name])[:2000]}, but directly {str(wanted)[:2000]}")


def check_billed(gateway: Gateway, reported: list[Tokens]) -> None:
    def billed() -> list[Any]:
        lines = (gateway.home / "usage.jsonl").read_text().splitlines(keepends=True)
        records = [json.loads(line) for line in lines if line.endswith("\n")]
        return [record for record in records if record.get("input_tokens") or record.get("output_tokens")]

    wait_until(lambda: len(billed()) >= len(reported), "every request had a usage record", seconds=10)
    got = [(record["input_tokens"], record["output_tokens"]) for record in billed()]
    if got != reported or any(record["estimated"] or record["outcome"] != "served" for record in billed()):
        raise Failure(f"Ollama reported {reported}, but the records are {billed()}")


def own_api(backends: Backends[Ollama]) -> str:
    pod = backends.reference
    for server in (pod, *backends.pods):  # ps would list BRIEF as MODEL, with which it shares its weights
        subprocess.run(server.command("stop", MODEL), capture_output=True, check=True)
    try:
        with Gateway(backends.fleet, "gateway-own-api", backends.pods) as gateway:
            create_models(pod)
            wait_for_ready_rows(gateway.fleet, gateway.serve.host, len(backends.pods) * len((MODEL, BRIEF, EMBEDDER)))

            wanted, _ = use_command(pod, pod.url)
            printed, tokens = use_command(pod, gateway.url)
            check_equal(wanted, printed)
            for refused in (("pull", BRIEF), ("cp", BRIEF, "copy"), ("rm", EMBEDDER)):
                if "does not pull, create or delete" not in command(pod, gateway.url, *refused).stderr:
                    raise Failure(f"ollama {refused[0]} was not refused")

            token = gateway.run("keys", "create", "team")
            wanted, _ = use_client(pod.url, "none")
            results, more_tokens = use_client(gateway.url, token)
            check_equal(wanted, results)
            check_billed(gateway, tokens + more_tokens)
            gateway.check_never_failing()
    finally:
        subprocess.run(pod.command("rm", BRIEF, EMBEDDER), capture_output=True)
    return f"commands: {len(printed)}, calls: {len(results)}, exact records: {len(tokens + more_tokens)}"
