"""Short chats beside one long context, on vLLM."""

from concurrent.futures import ThreadPoolExecutor

from harness.fleet import POD_PORT, Fleet
from harness.observe import wait_until
from suites.admission.calls import chat, require, start_gateway
from suites.vllm import launcher
from suites.vllm.pod import Pod
from suites.vllm.region import ENVIRONMENT

MODEL = "smol"
CHATS = 8
FLAGS = ("--hf-overrides", '{"num_hidden_layers": 1}', "--max-model-len", "8192", "--num-gpu-blocks-override", "200")


def long_context(fleet: Fleet) -> str:
    launcher.prepare()
    pod = Pod(fleet, "vllm", fleet.host(1, 11), MODEL)
    pod.start(FLAGS, ENVIRONMENT)
    pod.wait_until_ready()
    gateway = start_gateway(fleet, [{"name": "vllm", "openai": f"{pod.host}:{POD_PORT}"}]).url

    with ThreadPoolExecutor(CHATS + 1) as threads:

        def slowest_chat(url: str) -> float:
            calls = threads.map(lambda _: chat(url, fleet.key, MODEL, "Hi", max_tokens=20, stream=True), range(CHATS))
            return max(call.took for call in calls)

        document = threads.submit(chat, gateway, fleet.key, MODEL, " red" * 7000, max_tokens=600, stream=True)
        wait_until(lambda: pod.metric("generation_tokens_total") > 150, "the long context was running", seconds=120)
        used = pod.metric("kv_cache_usage_perc")
        ours = slowest_chat(gateway)
        direct = slowest_chat(pod.url)
        document.result()
    seen = f"with {used:.0%} of the cache taken, chats took {ours:.1f} s, and {direct:.1f} s directly"
    return require(used > 0.5 and ours < direct + 1, seen)
