"""Benchmark tools must report the same token counts through the gateway as directly."""

import json
from collections.abc import Callable
from pathlib import Path

from harness.fleet import TOOLS, Failure
from harness.observe import wait_until
from suites.vllm.pod import STARTUP_SECONDS, WEIGHTS
from suites.vllm.region import Region

REQUESTS = 12
PROMPT_TOKENS = 64
OUTPUT_TOKENS = 24

Counts = tuple[int, int, int]  # successful requests, prompt tokens and output tokens
Arguments = list[str | Path]


def run_tool(region: Region, command: Arguments) -> None:
    name = str(command[0])
    region.fleet.start(name, TOOLS / "vllm/bin" / name, *command[1:])
    tool = region.fleet.processes[name]
    try:
        wait_until(lambda: tool.poll() is not None, f"{name} finished", STARTUP_SECONDS)
    finally:
        region.fleet.kill(name)
    if tool.poll() != 0:
        raise Failure(f"{name} exited with status {tool.poll()}")


def compare(region: Region, measure: Callable[[str, Path], Counts]) -> str:
    """Calls measure with each base URL and a file for the tool's report."""
    region.start()
    direct = measure(region.other.url, region.fleet.folder / "direct.json")
    gateway = measure(region.url, region.fleet.folder / "gateway.json")
    if gateway != direct or direct[0] != REQUESTS or direct[2] != REQUESTS * OUTPUT_TOKENS:
        raise Failure(f"requests, prompt and output tokens: {direct} directly, {gateway} through the gateway")
    return "{} requests, {} prompt and {} output tokens on both paths".format(*direct)


def guidellm(region: Region) -> str:
    """guidellm checks /health and takes the model from /v1/models."""

    def measure(url: str, report: Path) -> Counts:
        command: Arguments = ["guidellm", "run"]
        command += ["--backend", f"kind=openai_http,target={url},api_key={region.fleet.key}"]
        command += ["--profile", "kind=concurrent,streams=4"]
        command += ["--constraint", f"kind=max_requests,count={REQUESTS}"]
        command += ["--data", f"kind=synthetic_text,prompt_tokens={PROMPT_TOKENS},output_tokens={OUTPUT_TOKENS}"]
        command += ["--tokenizer", f"kind=huggingface_auto,model={WEIGHTS}"]
        command += ["--output", f"kind=json,path={report}"]
        run_tool(region, command)
        served = json.loads(report.read_bytes())["benchmarks"][0]["requests"]["successful"]
        return len(served), sum(r["prompt_tokens"] for r in served), sum(r["output_tokens"] for r in served)

    return compare(region, measure)


def vllm_bench(region: Region) -> str:
    """vllm bench serve takes the model and its tokenizer from /v1/models."""

    def measure(url: str, report: Path) -> Counts:
        command: Arguments = ["vllm", "bench", "serve", "--base-url", url]
        command += ["--header", f"Authorization=Bearer {region.fleet.key}"]
        command += ["--num-prompts", str(REQUESTS), "--max-concurrency", "4", "--dataset-name", "random"]
        command += ["--random-input-len", str(PROMPT_TOKENS), "--random-output-len", str(OUTPUT_TOKENS)]
        command += ["--save-result", "--result-filename", report]
        run_tool(region, command)
        result = json.loads(report.read_bytes())
        return result["completed"], result["total_input_tokens"], result["total_output_tokens"]

    return compare(region, measure)


BENCHMARKS = (guidellm, vllm_bench)
