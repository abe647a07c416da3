"""Steps in which the engines are healthy, however slow. Rhumb must change nothing and start nothing twice."""

import time
from concurrent.futures import Future, ThreadPoolExecutor

from harness.fleet import Failure
from suites.backends import prompts
from suites.backends.client import WITH_USAGE, Exchange, Request
from suites.backends.comparison import Backends, Comparison, Side, concurrently
from suites.backends.pod import Pod
from suites.backends.throttle import Phase

IDLE_SECONDS = 60
SILENCE_SECONDS = 35
UNSTREAMED_SECONDS = 65
# A throttle lasts this much longer than the silence that it must cause.
MARGIN_SECONDS = 5


def require_silence(comparison: Comparison, seconds: float) -> str:
    """Checks that the step tested what it is meant to, and returns its summary."""
    direct, proxied = comparison.direct[0].longest_silence(), comparison.proxied[0].longest_silence()
    summary = f"silent for {proxied:.0f} s, directly for {direct:.0f} s"
    if min(direct, proxied) < seconds:
        raise Failure(f"the engine was too quick for this step, which needs {seconds} s: {summary}")
    return f"{comparison}; {summary}"


def idle(backends: Backends[Pod]) -> str:
    """A gateway starts, serves two requests and then has nothing to do."""
    pods = Side("", backends.pods)
    before = pods.starts() + pods.probes()
    with backends.gateway() as gateway:
        time.sleep(IDLE_SECONDS)
        gateway.check_never_failing()
        if (verdicts := gateway.verdicts()) != {"serving"}:
            raise Failure(f"idle pods have the verdicts {sorted(verdicts)}")
    if (generations := pods.starts() + pods.probes() - before) != 2:
        raise Failure(f"two requests and {IDLE_SECONDS} idle seconds caused {generations} generations")
    return f"no generation in {IDLE_SECONDS} s"


def quick(backends: Backends[Pod]) -> str:
    """Each kind of request in turn, and then several at once."""
    in_turn = [
        Request("chat", max_tokens=prompts.SENTENCE_TOKENS),
        Request("chat", options=WITH_USAGE),
        Request("chat", stream=False),
        Request("completion"),
        Request("completion", stream=False),
    ]
    at_once = [Request(stream=False)] * 4  # on llama-cpp-python, streams would end each other

    def traffic(side: Side) -> list[Exchange]:
        return [*map(side.send, in_turn), *concurrently(side.send, at_once)]

    with backends.gateway() as gateway:
        return str(backends.compare(gateway, traffic))


def long_prompt(backends: Backends[Pod]) -> str:
    """A stream is silent while the engine reads its prompt."""
    request = Request(messages=prompts.long_recitation("A long prompt."), options=WITH_USAGE)

    def traffic(side: Side) -> list[Exchange]:
        with side.throttle(Phase(SILENCE_SECONDS + MARGIN_SECONDS)) as throttle:
            throttle.start()
            return [side.send(request)]

    with backends.gateway() as gateway:
        return require_silence(backends.compare(gateway, traffic), SILENCE_SECONDS)


def unstreamed(backends: Backends[Pod]) -> str:
    """The engine writes steadily, but sends nothing until the response is complete."""
    request = Request(stream=False, max_tokens=prompts.SENTENCE_TOKENS)

    def traffic(side: Side) -> list[Exchange]:
        with side.throttle(backends.pace(UNSTREAMED_SECONDS, seconds_per_token=2.5)) as throttle:
            throttle.start()
            return [side.send(request)]

    with backends.gateway() as gateway:
        return require_silence(backends.compare(gateway, traffic), UNSTREAMED_SECONDS)


def tool_call(backends: Backends[Pod]) -> str:
    """A stream has some text, and is then silent because the engine withholds a tool call until it is complete."""
    request = Request(messages=prompts.SAVING, max_tokens=200, options=WITH_USAGE | {"tools": prompts.TOOLS})

    def traffic(side: Side) -> list[Exchange]:
        with side.throttle(backends.pace(SILENCE_SECONDS + MARGIN_SECONDS, seconds_per_token=1)) as throttle:
            return [side.send(request, on_first_text=throttle.start)]

    with backends.gateway() as gateway:
        comparison = backends.compare(gateway, traffic)
    if prompts.SENTENCE not in (answer := comparison.direct[0].answer).calls:
        raise Failure(f"the model did not write the tool call: {answer}")
    return require_silence(comparison, SILENCE_SECONDS)


def behind_prompt(backends: Backends[Pod]) -> str:
    """A flowing stream falls silent while every pod reads a long prompt, as from another gateway."""
    request = Request(max_tokens=prompts.SENTENCE_TOKENS, options=WITH_USAGE)
    other = Request(stream=False, max_tokens=2, messages=prompts.long_recitation("Another client's prompt."))
    phases = backends.pace(MARGIN_SECONDS, seconds_per_token=1), Phase(SILENCE_SECONDS + MARGIN_SECONDS)

    def traffic(side: Side) -> list[Exchange]:
        others: list[Future[Exchange]] = []
        with ThreadPoolExecutor() as threads, side.throttle(*phases) as throttle:

            def send_others() -> None:
                throttle.start()
                others.extend(threads.submit(Exchange(pod.url, other).run) for pod in side.pods)

            exchange = side.send(request, on_first_text=send_others)
        side.bypassed += len([future.result() for future in others])
        return [exchange]

    with backends.gateway() as gateway:
        # Rhumb cannot tell this from a hung pod, so it may try the other pod beside the first.
        return require_silence(backends.compare(gateway, traffic, extra_starts=1), SILENCE_SECONDS)
