"""rhumb drill load on real vLLM, beside a direct load test."""

import json
import subprocess
import threading
import time
from concurrent.futures import Future, ThreadPoolExecutor

from harness.fleet import ADMIN_PORT, POD_PORT, Failure, Fleet
from suites.admission.calls import Call, chat, require, start_gateway
from suites.vllm import launcher
from suites.vllm.pod import Pod
from suites.vllm.region import ENVIRONMENT

MODEL = "smol"
SLOTS = 8
PROMPT_TOKENS, OUTPUT_TOKENS = 20, 60
FLAGS = ("--hf-overrides", '{"num_hidden_layers": 1}', "--max-num-seqs", str(SLOTS))
DIRECT_SECONDS = 30
TOLERANCE = 0.15


def ask(url: str, key: str) -> Call:
    text = f" {time.monotonic_ns() % 10**9}" + " the" * PROMPT_TOKENS
    return chat(url, key, MODEL, text, max_tokens=OUTPUT_TOKENS, ignore_eos=True, stream=True, temperature=1)


def measure_directly(url: str, seconds: float) -> float:
    """Returns the requests per second with twice as many clients as slots."""
    began = time.monotonic()

    def repeat(_: int) -> int:
        served = 0
        while time.monotonic() < began + seconds:
            ask(url, "")
            served += 1
        return served

    with ThreadPoolExecutor(2 * SLOTS) as threads:
        return sum(threads.map(repeat, range(2 * SLOTS))) / (time.monotonic() - began)


def drill_load(fleet: Fleet) -> str:
    launcher.prepare()
    pod = Pod(fleet, "vllm", fleet.host(1, 11), MODEL)
    pod.start(FLAGS, ENVIRONMENT)
    pod.wait_until_ready()
    gateway = start_gateway(fleet, [{"name": "vllm", "openai": f"{pod.host}:{POD_PORT}"}])
    measure_directly(pod.url, DIRECT_SECONDS / 6)  # the first batches of each size are slow
    direct = measure_directly(pod.url, DIRECT_SECONDS)

    (fleet.folder / "load.token").write_text(fleet.key)
    command = gateway.command(fleet, "drill", "load", MODEL, "--yes", "--output=json", "--key-file=load.token")
    command += [f"--admin={gateway.host}:{ADMIN_PORT}", f"--prompt-tokens={PROMPT_TOKENS}"]
    command += [f"--output-tokens={OUTPUT_TOKENS}"]
    stop = threading.Event()
    users: list[Future[Call]] = []
    with ThreadPoolExecutor(100) as threads:

        def arrive() -> None:
            while not stop.wait(3 / direct):
                users.append(threads.submit(ask, gateway.url, fleet.key))

        threads.submit(arrive)
        done = subprocess.run(command, cwd=fleet.folder, capture_output=True, text=True, check=False)
        stop.set()
    if done.returncode:
        raise Failure(f"rhumb drill load: {done.stderr}")
    (region,) = json.loads(done.stdout)["regions"]
    failed = sum(user.exception() is not None for user in users)
    slowest = max(user.result().first for user in users if user.exception() is None)
    rate = region["requests_per_second"]
    return require(
        region["proven_slots"] == SLOTS and abs(rate / direct - 1) <= TOLERANCE and not failed,
        f"{region['proven_slots']} slots and {rate:.1f} requests/s, {direct:.1f} directly; "
        f"{failed} of {len(users)} users' requests failed, and the slowest started after {slowest:.1f} s",
    )
