"""Streams chats from three regions of llama-server while one region fails, stalls and is killed."""

import argparse
import time
from collections.abc import Callable
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import dns.resolver
import openai

from harness import resolver
from harness.breakable import Fault, Relay
from harness.fleet import HTTP_PORT, POD_PORT, ROOT, TTL, ZONE, Failure, Fleet, get_json, http_url, open_fleet
from harness.launch import Directors, Region, launch, nearest_first

MODEL = "smol"
REGIONS = {"eu-west": "aws/eu-west-1", "us-east": "aws/us-east-1", "ap-northeast": "aws/ap-northeast-1"}
DNS_NAME = f"{MODEL}.{ZONE}"
REDIRECTOR = f"route.{ZONE}"
QUESTION = "Explain in two sentences how a compass works."
KILL_AFTER_CHUNKS = 8
FAILOVER_SECONDS = 3 + TTL
HOME = "eu-west"  # the client's nearest region
DIRECTORS = Directors(2, nearest_first(MODEL, list(REGIONS)), {"scheme": "http", "port": HTTP_PORT})
SERVED_AGAIN_SECONDS = {Fault.ERRORS: 10, Fault.STALL: 20}
LEAVE_SECONDS = 30
RETURN_SECONDS = 60
# llama.cpp rounds differently in a batch of prompt tokens than when it generates them one
# at a time. Without batches, a correctly resumed answer equals the uninterrupted one.
UNBATCHED = ("--ubatch-size", "1")


@dataclass
class Answer:
    chunks: list[str]
    region: str
    redirected: bool


def check(condition: bool, problem: str) -> None:
    if not condition:
        raise Failure(problem)


def connect(host: str, key: str) -> openai.OpenAI:
    # The SDK's own retries would hide failures.
    return openai.OpenAI(base_url=http_url(host) + "/v1", api_key=key, max_retries=0, timeout=60)


def create_chat(client: openai.OpenAI, max_tokens: int) -> Any:
    messages = [{"role": "user", "content": QUESTION}]
    return client.chat.completions.create(model=MODEL, messages=messages, max_tokens=max_tokens, stream=True)


def stream_chat(client: openai.OpenAI, interrupt: Callable[[], None] = lambda: None) -> Answer:
    """Prints an answer as it arrives, calls interrupt in the middle, and checks that the model finished it."""
    chunks, endings, ids = [], [], set()
    with create_chat(client, 300) as stream:
        response = stream.response
        if response.history:
            print(f"   {response.history[0].status_code} to {response.url.host}")
        region = response.headers["Rhumb-Region"]
        print(f"   {region}: ", end="")
        for chunk in stream:
            ids.add(chunk.id)
            choice = chunk.choices[0]
            if choice.finish_reason:
                endings.append(choice.finish_reason)
            if text := choice.delta.content:
                chunks.append(text)
                print(text.replace("\n", "\n   "), end="", flush=True)
                if len(chunks) == KILL_AFTER_CHUNKS:
                    interrupt()
    print()
    check(endings == ["stop"], f"the finish reasons are {endings}, want one stop")
    check(len(ids) == 1, f"the stream has {len(ids)} IDs, want one")
    check(len(chunks) > KILL_AFTER_CHUNKS, "the answer is too short to be interrupted")
    return Answer(chunks, region, bool(response.history))


def start(fleet: Fleet) -> tuple[dict[str, str], list[Relay]]:
    """Starts the fleet. Returns the URL of each pod by name, and the relays in front of the pods of HOME."""
    print("Starting two directors and three regions of SmolLM2-135M-Instruct. The client is in Ireland.")
    regions = []
    urls: dict[str, str] = {}
    relays: list[Relay] = []
    for subnet, (region, location) in enumerate(REGIONS.items(), 1):
        pods = [fleet.start_llama(f"{region}-pod-{n}", fleet.host(subnet, 10 + n), MODEL, *UNBATCHED) for n in (1, 2)]
        urls |= {pod["name"]: f"http://{pod['openai']}" for pod in pods}
        if region == HOME:
            for n, pod in enumerate(pods, 1):
                relays.append(Relay((fleet.host(subnet, 20 + n), POD_PORT), (fleet.host(subnet, 10 + n), POD_PORT)))
                pod["openai"] = f"{fleet.host(subnet, 20 + n)}:{POD_PORT}"
        regions.append(Region(region, [fleet.host(subnet, 1)], pods, location=location))
        print(f"   {region:<13} gateway {fleet.host(subnet, 1)}, two llama-servers", flush=True)
    launch(fleet, DIRECTORS, *regions)
    return urls, relays


def check_key_required(host: str) -> None:
    try:
        create_chat(connect(host, "wrong"), 1).close()
    except openai.AuthenticationError:
        print("   A wrong key gets 401.")
    else:
        raise Failure(f"{host} accepted a wrong key")


def kill_pod(fleet: Fleet, pods: dict[str, str], client: openai.OpenAI, expected: Answer) -> None:
    def kill_busy_pod() -> None:
        busy = [name for name, url in pods.items() if any(slot["is_processing"] for slot in get_json(url + "/slots"))]
        check(len(busy) == 1, f"the pods that are generating are {busy}, want one")
        fleet.kill(busy[0])
        print(f" [kill -9 {busy[0]}]", end="", flush=True)

    answer = stream_chat(client, kill_busy_pod)
    check("".join(answer.chunks) == "".join(expected.chunks), "the text differs from the uninterrupted answer")
    print("   Another pod completed the text. It equals the uninterrupted answer.")


def ask(client: openai.OpenAI) -> str:
    """Requests one token and returns the region that generated it."""
    with create_chat(client, 1) as stream:
        check(list(stream)[-1].choices[0].finish_reason == "length", "the stream has no ending")
        return str(stream.response.headers["Rhumb-Region"])


def resolves_home(fleet: Fleet, names: dns.resolver.Resolver) -> bool:
    names.cache.flush()
    return str(names.resolve(f"{DNS_NAME}.", "A")[0].address) == fleet.host(1 + list(REGIONS).index(HOME), 1)


def break_inference(
    fleet: Fleet, names: dns.resolver.Resolver, relays: list[Relay], client: openai.OpenAI, fault: Fault
) -> None:
    """Breaks the pods of HOME and repairs them, while the client sends a request every second.

    A request that reaches a stalled pod waits for the repair, because that pod may just be reading its prompt.
    """
    for relay in relays:
        relay.fault = fault
    broken, limit = time.monotonic(), SERVED_AGAIN_SECONDS[fault]
    with ThreadPoolExecutor(max_workers=limit + 1) as pool:
        requests: list[Future[str]] = []
        try:
            while not any(request.done() for request in requests):
                check(time.monotonic() - broken <= limit, f"no request was served within {limit} s")
                requests.append(pool.submit(ask, client))
                wait(requests, timeout=1, return_when=FIRST_COMPLETED)
            region = next(request for request in requests if request.done()).result()
            check(region != HOME, f"{HOME} served a request although it is broken")
            seconds = time.monotonic() - broken
            print(f"   {region} serves new requests after {seconds:.1f} s (limit: {limit} s).", flush=True)
            while resolves_home(fleet, names):
                check(time.monotonic() - broken <= LEAVE_SECONDS, f"DNS still has {HOME} after {LEAVE_SECONDS} s")
                ask(client)
            print(f"   DNS leaves {HOME} after {time.monotonic() - broken:.1f} s.", flush=True)
        finally:
            waiting = sum(not request.done() for request in requests)
            for relay in relays:
                relay.fault = None
        for request in requests:
            request.result()
    print(f"   No request has failed. {waiting} waited for the repair.", flush=True)
    repaired, in_a_row = time.monotonic(), 0
    while in_a_row < 5 or not resolves_home(fleet, names):
        check(time.monotonic() - repaired <= RETURN_SECONDS, f"the client is not back after {RETURN_SECONDS} s")
        in_a_row = in_a_row + 1 if ask(client) == HOME else 0
    print(f"   {time.monotonic() - repaired:.1f} s after the repair, {HOME} serves every request again.", flush=True)


def measure_failover(client: openai.OpenAI, killed: float) -> tuple[float, str]:
    """Returns the seconds from killed until the first successful request was sent, and its region."""
    while (elapsed := time.monotonic() - killed) <= FAILOVER_SECONDS:
        try:
            return elapsed, ask(client)
        except openai.APIConnectionError:
            time.sleep(0.1)
    raise Failure(f"requests to {client.base_url} still fail {FAILOVER_SECONDS} s after the region was killed")


def print_lookup(names: dns.resolver.Resolver) -> str:
    """Resolves the model's name afresh, prints the answer and returns the address."""
    names.cache.flush()
    answer = names.resolve(f"{DNS_NAME}.", "A")
    print(f"   Director {answer.nameserver} answers: {answer.rrset}")
    return str(answer[0].address)


def kill_region(fleet: Fleet, names: dns.resolver.Resolver, clients: dict[str, openai.OpenAI]) -> None:
    # The lookup also leaves the address in the cache for a whole TTL.
    gateways = {fleet.host(subnet, 1): region for subnet, region in enumerate(REGIONS, 1)}
    region = gateways[print_lookup(names)]
    victims = [name for name in fleet.processes if name.startswith(region)]
    print(f"   kill -9 {' '.join(victims)}", flush=True)
    killed = time.monotonic()
    fleet.kill(*victims)
    with ThreadPoolExecutor() as pool:
        moves = {path: pool.submit(measure_failover, client, killed) for path, client in clients.items()}
    for path, move in moves.items():
        seconds, successor = move.result()
        print(f"   By {path}, new requests go to {successor} after {seconds:.1f} s (limit: 3 s + {TTL} s TTL).")
    time.sleep(max(0, killed + FAILOVER_SECONDS - time.monotonic()))
    print_lookup(names)
    for client in clients.values():
        stream_chat(client)


def run(fleet: Fleet) -> None:
    pods, relays = start(fleet)
    names = resolver.install(fleet.directors)
    by_name, by_redirect = connect(DNS_NAME, fleet.key), connect(REDIRECTOR, fleet.key)
    print(f'\nopenai {openai.__version__}, with an API key, asks: "{QUESTION}"')

    print(f"\n1. By DNS name: {by_name.base_url}")
    print_lookup(names)
    expected = stream_chat(by_name)
    check(not expected.redirected, "the request by DNS name was redirected")
    check_key_required(DNS_NAME)

    print(f"\n2. By redirect: {by_redirect.base_url}")
    answer = stream_chat(by_redirect)
    check(answer.redirected, "the request to the redirector was not redirected")
    check(answer.chunks == expected.chunks, "the text differs from the answer by DNS name")
    check_key_required(REDIRECTOR)

    for step, fault in enumerate(Fault, 3):
        print(f"\n{step}. The pods of {HOME} pass their health checks, but {fault.value} to inference requests")
        break_inference(fleet, names, relays, by_name, fault)

    print("\n5. A pod is killed in the middle of its answer")
    kill_pod(fleet, pods, by_name, expected)

    print("\n6. The client's region is killed")
    kill_region(fleet, names, {"DNS name": by_name, "redirect": by_redirect})


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rhumb", type=Path, default=ROOT / "bin/rhumb", help="the binary to run")
    with open_fleet(parser.parse_args().rhumb, "demo") as fleet:
        try:
            run(fleet)
        except openai.OpenAIError as error:
            raise Failure(f"the SDK raised {error!r}") from error
    print("\nPASS: all checks passed and all processes are stopped.")


if __name__ == "__main__":
    main()
