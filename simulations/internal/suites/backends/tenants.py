"""What one key holder can do to an engine directly, and must not be able to do through Rhumb."""

import subprocess
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from typing import Any

import openai

from harness.fleet import Failure
from harness.observe import wait_until
from suites.backends.client import MODEL, Exchange, Request
from suites.backends.comparison import Backends
from suites.backends.engines import Ollama
from suites.backends.gateway import Gateway
from suites.backends.sglang_pod import SGLang


def create_key(gateway: Gateway, name: str) -> str:
    """Returns the token of a new key that may use only MODEL."""
    return gateway.run("keys", "create", name, "--model", MODEL)


def chat(url: str, token: str, **arguments: Any) -> Any:
    sdk = openai.OpenAI(base_url=url + "/v1", api_key=token, max_retries=0)
    return sdk.chat.completions.create(model=MODEL, messages=[{"role": "user", "content": "Hi"}], **arguments)


def other_case(backends: Backends[Ollama]) -> str:
    """Names a second model as "Model", which Ollama prefers to "model"."""
    pod = backends.reference
    subprocess.run(pod.command("cp", MODEL, "forbidden"), capture_output=True, check=True)
    try:
        ran = chat(pod.url, "none", max_tokens=1, extra_body={"Model": "forbidden"}).model
    finally:
        subprocess.run(pod.command("rm", "forbidden"), capture_output=True, check=True)
    if ran != "forbidden":
        raise Failure(f"the engine itself ran {ran}")
    with backends.gateway() as gateway:
        token = create_key(gateway, "team")
        chat(gateway.url, token, max_tokens=1)
        try:
            chat(gateway.url, token, max_tokens=1, extra_body={"Model": "forbidden"})
        except openai.BadRequestError:
            return "runs the other model directly, and gets 400 through Rhumb"
    raise Failure("the request was served")


def abandon_beside(url: str, token: str, other_token: str) -> Exchange:
    """Abandons a request whose ID begins that of another key's stream, and returns that stream."""
    request = Request(max_tokens=100, options={"extra_body": {"rid": "10", "ignore_eos": True}})
    other = Exchange(url, replace(request, headers={"Authorization": f"Bearer {other_token}"}))
    with ThreadPoolExecutor() as threads:
        ending = threads.submit(other.run)
        wait_until(lambda: other.answer.text, "the other key's stream had begun")
        with chat(url, token, stream=True, max_tokens=100, extra_body={"rid": "1", "ignore_eos": True}) as stream:
            next(stream)
        ending.exception()
    return other


def own_request_id(backends: Backends[SGLang]) -> str:
    pod = backends.reference
    if abandon_beside(pod.url, "none", "none").answer.ending == "length":
        raise Failure("the engine itself did not abort the other stream")
    with Gateway(backends.fleet, "gateway-tenants", [pod]) as gateway:
        other = abandon_beside(gateway.url, create_key(gateway, "one"), create_key(gateway, "other"))
        record = gateway.record(other)
    if other.answer.ending != "length" or record.get("resumes"):
        raise Failure(f"the other key's stream ended with {other.answer.ending!r}: {record}")
    return "aborts another stream directly, and none through Rhumb"
