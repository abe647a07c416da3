"""Checks that usage and costs equal what clients were told, on llama-server with a pod kill and spillover."""

import argparse
import json
import random
import subprocess
import time
import urllib.error
import urllib.request
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path
from typing import Any

from harness.fleet import ADMIN_PORT, ROOT, Failure, Fleet, get_json, http_url, open_fleet
from harness.launch import Directors, Region, launch
from suites.usage import prices

MODEL = "smol"
REGIONS = {"eu-west": "aws/eu-west-1", "eu-central": "aws/eu-central-1"}
PODS = {"eu-west": 2, "eu-central": 1}
# More clients than the first region has slots, so that requests spill over.
CLIENTS = 8
# The last kind is a stream whose client does not ask for usage.
KINDS = ["chat", "completion", "messages", "responses"]
KINDS += [f"{kind} stream" for kind in KINDS] + ["plain chat stream"]
PATHS = {"chat": "chat/completions", "completion": "completions", "messages": "messages", "responses": "responses"}
TOPICS = ["rivers", "stars", "bread", "trains", "bees", "glass"]

Tokens = tuple[int, int, int]  # input, cached and output


@dataclass
class Result:
    request_id: str
    kind: str
    key: str
    told: Tokens


def check(condition: bool, problem: str) -> None:
    if not condition:
        raise Failure(problem)


def build(kind: str, prompt: str, limit: int) -> tuple[str, dict[str, Any]]:
    """Returns the path and body of a request."""
    api = kind.removeprefix("plain ").removesuffix(" stream")
    body: dict[str, Any] = {"model": MODEL, "stream": kind.endswith("stream")}
    if api == "responses":
        body |= {"input": prompt, "max_output_tokens": limit}
    elif api == "completion":
        body |= {"prompt": prompt, "max_tokens": limit}
    else:
        body |= {"messages": [{"role": "user", "content": prompt}], "max_tokens": limit}
    if kind in ("chat stream", "completion stream"):
        body["stream_options"] = {"include_usage": True}
    return f"/v1/{PATHS[api]}", body


def documents(response: Any, streamed: bool) -> Iterator[Any]:
    if not streamed:
        yield json.load(response)
        return
    for line in response:
        if line.startswith(b"data: {"):
            yield json.loads(line.removeprefix(b"data: "))


def told(kind: str, received: list[Any]) -> Tokens:
    """Returns the counts that a client would read from a response."""
    if kind == "plain chat stream":
        check(all("usage" not in chunk and chunk["choices"] for chunk in received), "a client got unrequested usage")
        timings = received[-1]["timings"]
        return timings["prompt_n"] + timings["cache_n"], timings["cache_n"], timings["predicted_n"]
    usage: dict[str, Any] = {}
    for document in received:
        usage |= (document.get("message") or document.get("response") or document).get("usage") or {}
    if kind.startswith("messages"):
        cached = usage.get("cache_read_input_tokens", 0)
        return usage["input_tokens"] + cached, cached, usage["output_tokens"]
    if kind.startswith("responses"):
        return usage["input_tokens"], usage["input_tokens_details"]["cached_tokens"], usage["output_tokens"]
    return usage["prompt_tokens"], usage["prompt_tokens_details"]["cached_tokens"], usage["completion_tokens"]


class Client:
    """Sends requests to one gateway with either of two keys."""

    def __init__(self, fleet: Fleet, host: str) -> None:
        self.url = http_url(host)
        self.tokens = {"team": fleet.key, "batch": fleet.keygen("key", "batch", "--keys", "keys.yaml")["token"]}

    def send(self, kind: str, key: str, prompt: str, limit: int, midway: Callable[[], None] = lambda: None) -> Result:
        path, body = build(kind, prompt, limit)
        headers = {"Authorization": f"Bearer {self.tokens[key]}", "Content-Type": "application/json"}
        request = urllib.request.Request(
            self.url + path, json.dumps(body).encode(), headers | {"Rhumb-Max-Wait": "120s"}
        )
        received = []
        with urllib.request.urlopen(request, timeout=300) as response:
            for document in documents(response, body["stream"]):
                check(not document.get("error"), f"a {kind} failed: {document}")
                received.append(document)
                if len(received) == 8:
                    midway()
            return Result(response.headers["X-Request-Id"], kind, key, told(kind, received))


def start(fleet: Fleet) -> dict[str, str]:
    """Starts the fleet and returns the URL of each pod by name."""
    regions = []
    urls: dict[str, str] = {}
    for subnet, (region, location) in enumerate(REGIONS.items(), 1):
        pods = [
            fleet.start_llama(f"{region}-pod-{n}", fleet.host(subnet, 10 + n), MODEL, "--cache-prompt")
            for n in range(1, PODS[region] + 1)
        ]
        # Small files, so that the run includes rotation.
        usage = {"file": f"{region}.jsonl", "max_size": "64KiB"}
        regions.append(Region(region, [fleet.host(subnet, 1)], pods, location=location, settings={"usage": usage}))
        urls |= {pod["name"]: f"http://{pod['openai']}" for pod in pods}
    launch(fleet, Directors(redirect={"scheme": "http"}), *regions)
    return urls


def send_all(fleet: Fleet, client: Client, pods: dict[str, str], count: int) -> list[Result]:
    """Sends count requests. Halfway, a stream runs alone and its pod is killed."""

    def kill_busy_pod() -> None:
        busy = [name for name, url in pods.items() if any(slot["is_processing"] for slot in get_json(url + "/slots"))]
        check(len(busy) == 1, f"the pods that are generating are {busy}, want one")
        fleet.kill(busy[0])
        print(f"kill -9 {busy[0]} during a stream", flush=True)

    rng = random.Random(1)
    jobs = [
        (
            KINDS[n % len(KINDS)],
            rng.choice(list(client.tokens)),
            f"Write about {rng.choice(TOPICS)}.",
            rng.randint(2, 5),
        )
        for n in range(count - 1)
    ]
    with ThreadPoolExecutor(CLIENTS) as pool:
        results = list(pool.map(lambda job: client.send(*job), jobs[: count // 2]))
        results.append(client.send("chat stream", "team", "Explain at length how a compass works.", 80, kill_busy_pod))
        return results + list(pool.map(lambda job: client.send(*job), jobs[count // 2 :]))


def check_records(fleet: Fleet, results: list[Result]) -> None:
    lines = [line for file in fleet.folder.glob("*.jsonl") for line in file.read_text().splitlines()]
    records = [prices.load_exactly(line) for line in lines]
    counted = [record for record in records if "spilled_from" not in record]
    check(Counter(r["request_id"] for r in counted) == Counter(r.request_id for r in results), "want one record each")
    by_id = {record["request_id"]: record for record in counted}
    for result in results:
        record = by_id[result.request_id]
        got = record["input_tokens"], record["cached_tokens"], record["output_tokens"]
        check(got == result.told and not record["estimated"], f"a {result.kind} was told {result.told}, but: {record}")
        cost = prices.cost_of(*result.told)
        check(record["cost"] == cost and record["team"] == prices.TEAM, f"a {result.kind} costs {cost}, but: {record}")
    spilled, resumed = sum("spilled_to" in r for r in counted), sum(r["resumes"] for r in counted)
    check(spilled > 0 and resumed > 0, f"{spilled} requests spilled over and {resumed} resumed, want some of each")
    print(f"All {len(results)} records equal what the clients were told; {spilled} spilled over, {resumed} resumed.")


def check_totals(fleet: Fleet, source: str, args: list[str], results: list[Result], *, kills: int = 0) -> None:
    command = [str(fleet.rhumb), "usage", "--by", "key", "-o", "json", *args]
    report = prices.load_exactly(subprocess.check_output(command, cwd=fleet.folder))
    columns = "requests", "input_tokens", "cached_tokens", "output_tokens", "cost"
    got = {row["key"]: [row[column] for column in columns] for row in report["rows"]}
    want = {}
    for key in {result.key for result in results}:
        counts = [result.told for result in results if result.key == key]
        want[key] = [len(counts), *map(sum, zip(*counts, strict=True)), sum(prices.cost_of(*c) for c in counts)]
    check(got == want, f"{source} reports {report}, want {want}")
    named = ["agent eu-west/" in warning for warning in report.get("warnings", [])]
    check(named == [True] * kills, f"{source} reports {report}, want a warning for each of {kills} kills")
    print(f"rhumb usage from {source} agrees: {got}")


def check_budget(fleet: Fleet, client: Client, results: list[Result]) -> None:
    """Checks that the budget has counted the same cost, and that it admits one more request if a millionth is left."""
    cost, millionth = sum(prices.cost_of(*result.told) for result in results), Decimal("0.000001")
    (team,) = get_json(http_url(fleet.directors[0], ADMIN_PORT) + "/api/v1/limits")["teams"]
    spent = Decimal(team["limits"][0]["used"]) / 10**9
    check(0 <= cost - spent < millionth, f"the budget counts {spent}, want {cost}")
    prices.operate(fleet, "teams", "set", prices.TEAM, f"--budget={cost + millionth:f}")
    client.send("chat", "team", "Write about money.", 5)
    try:
        client.send("chat", "batch", "Write about money.", 5)
    except urllib.error.HTTPError as refusal:
        check(refusal.headers["Rhumb-Reason"] == "limit-monthly", f"got {refusal}, want limit-monthly")
        print(f"The budget counts {spent} of a bill of {cost}. Then: {json.load(refusal)['error']['message']}")
    else:
        raise Failure("a request was admitted beyond the budget")


def run(fleet: Fleet, count: int) -> None:
    # The first day is fixed now, in case the run passes midnight.
    since = ["--since", time.strftime("%Y-%m-%d", time.gmtime())]
    gateway = fleet.host(1, 1)
    client = Client(fleet, gateway)
    prices.join_team(fleet, client.tokens)
    pods = start(fleet)
    prices.set_up(fleet, MODEL)
    results = send_all(fleet, client, pods, count)
    director = ["--admin", f"{fleet.directors[0]}:{ADMIN_PORT}", *since]
    time.sleep(1)  # the most that a kill may lose
    check_totals(fleet, "the director", director, results)

    agent = "eu-west-agent-1"
    fleet.kill(agent)
    print(f"kill -9 {agent}")
    check_records(fleet, results)
    check_totals(fleet, "the files", [file.name for file in fleet.folder.glob("*.jsonl")], results, kills=1)
    fleet.start(agent, fleet.rhumb, "agent", "--config", f"{agent}.yaml")
    fleet.wait_for(http_url(gateway, ADMIN_PORT) + "/api/v1/pods")
    check_totals(fleet, "the restarted agent", ["--admin", f"{gateway}:{ADMIN_PORT}", *since], results, kills=1)
    time.sleep(1)  # the director reuses its previous answer for this long
    report_url = http_url(fleet.directors[0], ADMIN_PORT) + "/api/v1/usage"
    fleet.wait_for(report_url, lambda page: "no final count" in str(page))
    check_totals(fleet, "the director after the restart", director, results, kills=1)
    check_budget(fleet, client, results)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rhumb", type=Path, default=ROOT / "bin/rhumb", help="the binary to run")
    parser.add_argument("--requests", type=int, default=200, help="the number of requests to send")
    args = parser.parse_args()
    with open_fleet(args.rhumb, "metering") as fleet:
        run(fleet, args.requests)
    print("PASS")


if __name__ == "__main__":
    main()
