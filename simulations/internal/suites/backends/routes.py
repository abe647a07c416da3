"""Runs the alias, split and fallback of docs/models.md on Ollama, which lists each model with a tag that they lack."""

import subprocess
from collections import Counter

import openai

from harness.fleet import ROOT, Failure
from suites.backends.client import MODEL, TIMEOUT_SECONDS
from suites.backends.comparison import Backends
from suites.backends.engines import Ollama
from suites.backends.gateway import Gateway

PAGE = ROOT / "docs/models.md"
COPIES = ("llama-1", "llama-2", "llama-70b", "llama-8b")
SPLIT_REQUESTS = 130  # a share of 10% gets none of these once in a million runs


def follow_page(gateway: Gateway, command: str) -> None:
    if command not in PAGE.read_text():
        raise Failure(f"{PAGE} no longer has {command}")
    gateway.run(*command.split()[1:])


def expect_served(gateway: Gateway, name: str, by: list[str], requests: int = 3) -> Counter[str]:
    """Checks which models Ollama ran for a name. by begins with the most frequent."""
    ran = Counter[str]()
    with openai.OpenAI(base_url=gateway.url + "/v1", api_key="none", max_retries=0, timeout=TIMEOUT_SECONDS) as sdk:
        for _ in range(requests):
            try:
                response = sdk.completions.create(model=name, prompt="Hello", max_tokens=1)
            except openai.APIError as error:
                raise Failure(f"{name} should run on {by}, but got {error}") from error
            ran[response.model.removesuffix(":latest")] += 1
    if [model for model, _ in ran.most_common()] != by:
        raise Failure(f"{name} should run on {by}, but ran on {dict(ran)}")
    return ran


def wait_for_models(gateway: Gateway, count: int) -> None:
    gateway.fleet.wait_for(
        gateway.admin + "/api/v1/pods",
        lambda page: sum(row["state"] == "ready" for row in page) == count * len(gateway.pods),
    )


def routes(backends: Backends[Ollama]) -> str:
    pod = backends.reference
    try:
        with Gateway(backends.fleet, "gateway-routes", backends.pods) as gateway:
            for name in COPIES:
                subprocess.run(pod.command("cp", MODEL, name), capture_output=True, check=True)
            wait_for_models(gateway, 1 + len(COPIES))

            follow_page(gateway, "rhumb routes set chat llama-1")
            expect_served(gateway, "chat", ["llama-1"])

            follow_page(gateway, "rhumb routes set chat llama-1=90 llama-2=10")
            split = expect_served(gateway, "chat", ["llama-1", "llama-2"], SPLIT_REQUESTS)

            follow_page(gateway, "rhumb routes set llama-70b llama-70b --fallback llama-8b")
            expect_served(gateway, "llama-70b", ["llama-70b"])
            subprocess.run(pod.command("rm", "llama-70b"), capture_output=True, check=True)
            wait_for_models(gateway, len(COPIES))
            expect_served(gateway, "llama-70b", ["llama-8b"])
    finally:
        for name in COPIES:
            subprocess.run(pod.command("rm", name), capture_output=True)
    return f"split: {dict(split)}"
