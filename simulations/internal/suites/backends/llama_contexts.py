"""Checks llama.cpp with its default slots, which share one context, and in router mode."""

import re
import secrets
from collections.abc import Sequence

from harness.fleet import POD_PORT, TOOLS, Failure
from harness.launch import Nginx, running, wait_for_ready_rows
from suites.backends.client import MODEL, Exchange, Request
from suites.backends.comparison import Backends, concurrently
from suites.backends.engines import CONTEXT_TOKENS, GGUF, LlamaServer
from suites.backends.gateway import Gateway
from suites.backends.pod import Pod
from suites.backends.prompts import RECITAL, RECITE, SENTENCE, Messages

OVERFLOW = "Context size has been exceeded. i = "  # logged once for all the requests that it fails
ROUTER_MODELS = ("one", "two")


def document(filler: str = "") -> Messages:
    """Returns a new conversation. By default it has about 1,500 tokens, so that only two fit in a context."""
    opening = {"role": "system", "content": f"{secrets.token_hex(4)} {filler or SENTENCE * 20}"}
    return [opening, RECITE, RECITAL, RECITE, RECITAL, RECITE]


def overflows(pods: Sequence[Pod]) -> int:
    return sum(pod.read_log().count(OVERFLOW) for pod in pods)


def ask_at_once(url: str, messages: Messages, count: int, model: str = MODEL) -> list[Exchange]:
    options = {"model": model}
    requests = [Request(stream=n % 2 == 0, max_tokens=30, messages=messages, options=options) for n in range(count)]
    exchanges = concurrently(lambda request: Exchange(url, request).run(), requests)
    if wrong := [exchange.answer for exchange in exchanges if exchange.answer.text != exchanges[0].answer.text]:
        raise Failure(f"{url} answered {exchanges[0].answer}, but also {wrong}")
    return exchanges


def shared_context(backends: Backends[Pod]) -> str:
    """Asks four questions on one document, which NGINX serves by chance, and which one server cannot hold."""
    messages = document()
    nginx = Nginx("least-conn", backends.fleet.host(3, 1), [pod.url for pod in backends.pods], reuses_connections=False)
    with running(backends.fleet, nginx):
        wanted = ask_at_once(nginx.url, messages, 4)[0].answer.text
    with backends.gateway() as gateway:
        Exchange(gateway.url, Request(messages=messages)).run()  # the document now has a server
        before = overflows(backends.pods)
        for exchange in ask_at_once(gateway.url, messages, 4) + ask_at_once(gateway.url, messages, 8):
            gateway.check_served(exchange)
            if exchange.answer.text != wanted:
                raise Failure(f"got {exchange.answer}, but behind NGINX {wanted!r}")
        if count := overflows(backends.pods) - before:
            raise Failure(f"the contexts overflowed {count} times")
    return "12 served, no overflow"


def dense_context(backends: Backends[Pod]) -> str:
    """Overfills the only server with digits, which make four times as many tokens as the gateway expects."""
    pods = backends.pods[:1]
    with Gateway(backends.fleet, "dense", pods) as gateway:
        before = overflows(pods)
        for exchange in ask_at_once(gateway.url, document("0123456789" * 130), 4):
            gateway.check_served(exchange)
        if (count := overflows(pods) - before) != 1:
            raise Failure(f"the context overflowed {count} times, and not once")
        gateway.check_never_failing()
    return "4 served after one overflow"


class LlamaRouter(LlamaServer):
    """A server in router mode, with two models and room for one."""

    def start(self) -> None:
        models = self.fleet.folder / "models"
        if not models.exists():
            models.mkdir()
            for name in ROUTER_MODELS:
                (models / f"{name}.gguf").symlink_to(GGUF)
        self.fleet.start(
            self.name,
            *("env", f"HOME={self.fleet.folder}", TOOLS / "llama-server/bin/llama-server"),
            *("--models-dir", models, "--models-max", "1", "--host", self.host, "--port", str(POD_PORT)),
            *("--threads", "1", "--ctx-size", CONTEXT_TOKENS),
        )

    def loads(self) -> int:
        return len(re.findall("spawning server instance with name", self.read_log()))


def router_mode(backends: Backends[Pod]) -> str:
    fleet = backends.fleet
    routers = [LlamaRouter(fleet, f"router-{number}", fleet.host(4, number)) for number in (1, 2)]
    wanted = backends.undisturbed(Request()).answer
    try:
        for router in routers:
            router.start()
            router.wait_until_ready()
        with Gateway(fleet, "router-gateway", routers) as gateway:
            wait_for_ready_rows(fleet, gateway.serve.host, len(routers) * len(ROUTER_MODELS))
            for model in ("one", "two", "two", "one") * 3:
                exchange = Exchange(gateway.url, Request(options={"model": model})).run()
                gateway.check_served(exchange)
                if exchange.answer != wanted:
                    raise Failure(f"got {exchange.answer}, but directly {wanted}")
            if not len(ROUTER_MODELS) <= (loads := sum(router.loads() for router in routers)) <= 3:
                raise Failure(f"12 requests caused {loads} loads")
            for exchange in ask_at_once(gateway.url, document(), 4, model="one"):
                gateway.check_served(exchange)
            if count := overflows(routers):
                raise Failure(f"the contexts overflowed {count} times")
            gateway.check_never_failing()
    finally:
        for router in routers:
            fleet.kill(router.name)
    return f"12 requests, {loads} loads; 4 long prompts at once, no overflow"
