"""The rows of the benchmark. To add one, combine pods from pods.py with a load from loads.py, and describe it in
simulations/MEASUREMENTS.md."""

from collections.abc import Callable, Coroutine, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial

from benchmarks.parity import loads, overload
from benchmarks.parity.pods import Llama, Pod, Triton, VLLMStandIn
from benchmarks.parity.report import MIN_RATIO, RUN_SECONDS, Goal, Request
from benchmarks.parity.vllm_standin import MODEL as CHAT

Load = Callable[[loads.Target], Coroutine[None, None, list[Request]]]


@dataclass(frozen=True)
class Row:
    model: str
    pods: Sequence[Pod]
    load: Load
    profile: str = ""
    seconds: float = RUN_SECONDS  # how long the load lasts
    # Where the proxy's own CPU time decides, the result is only reported.
    proxy_bound: bool = False
    min_cold_ratio: float = MIN_RATIO  # of NGINX's throughput, in the first window
    # Rows with goals need little CPU time, and all run at once.
    goals: Sequence[Goal] = ()
    settings: Mapping[str, object] = field(default_factory=dict)  # of the model
    restarts: Sequence[float] = ()  # the seconds at which each proxy's process is replaced


FULL_PODS = [VLLMStandIn(slots=overload.POD_SLOTS)] * overload.PODS
JOB_GOALS = [
    Goal("Failures", overload.failures, "At most NGINX's", lambda ours, theirs: ours <= theirs),
    Goal("Seconds", overload.duration, "At most 1.05 of NGINX's", lambda ours, theirs: ours <= 1.05 * theirs),
]


def at_least(percent: int, name: str, measure: Callable[[Sequence[Request]], float]) -> Goal:
    return Goal(name, measure, f"At least {percent}", lambda ours, _: ours >= percent)


ROWS = {
    "batching": Row(
        model="batched",
        pods=[Triton(["batched"])] * 2,
        load=partial(loads.infer, clients=256),
        min_cold_ratio=0.90,  # the gateway is still learning the pods' capacity
    ),
    "batching-grpc": Row(
        model="batched",
        pods=[Triton(["batched"])] * 2,
        load=partial(loads.perf_analyzer, concurrency=256),
    ),
    "one-stream": Row(
        model="vllm",
        pods=[Triton(["vllm"])] * 2,
        load=partial(loads.one_stream, generations=64, tokens=15),
        profile="vllm",
    ),
    "generate": Row(
        model="vllm",
        pods=[Triton(["vllm"])] * 2,
        load=partial(loads.generate, clients=100, fields={"parameters": {"max_tokens": 22, "stream": False}}),
        profile="vllm",
    ),
    "ensemble": Row(
        model="ensemble",
        pods=[Triton(["ensemble", "preprocessing", "tensorrt_llm"])] * 2,
        load=partial(loads.generate, clients=100, fields={"max_tokens": 22}),
    ),
    "sequences": Row(
        model="stateful",
        pods=[Triton(["stateful"])] * 2,
        load=partial(loads.sequences, clients=40, steps=4, pause=0.3),
    ),
    "idle-stream": Row(
        model="single",
        pods=[Triton(["single"])],
        load=partial(loads.beside_idle_stream, clients=4, quiet_seconds=16),
    ),
    "millisecond": Row(
        model="millisecond",
        pods=[Triton(["millisecond"])] * 2,
        load=partial(loads.perf_analyzer, concurrency=16),
        proxy_bound=True,
    ),
    "llama-server": Row(
        model=CHAT,
        pods=[Llama(core=0), Llama(core=1)],
        load=partial(loads.chats, clients=16, prompt_words=8, tokens=range(2, 6)),
    ),
    "short-prompts": Row(
        model=CHAT,
        pods=[VLLMStandIn(slots=256)] * 2,
        load=partial(loads.chats, clients=600, prompt_words=50, tokens=range(50, 151)),
    ),
    "long-prompts": Row(
        model=CHAT,
        pods=[VLLMStandIn(slots=256)] * 2,
        load=partial(loads.chats, clients=200, prompt_words=2000, tokens=range(50, 151)),
        # Requests take 9 s and finish in waves, so a window of a few waves would depend on where its edges fall.
        seconds=100,
    ),
    "unequal-pods": Row(
        model=CHAT,
        pods=[VLLMStandIn(slots=256), VLLMStandIn(slots=32)],
        load=partial(loads.chats, clients=200, prompt_words=50, tokens=range(50, 151)),
    ),
    "broken-pod": Row(
        model="single",
        pods=[Triton(["single"]), Triton(["single"], error="CUDA error: an illegal memory access was encountered")],
        load=partial(loads.infer, clients=8),
    ),
    "restart": Row(
        model=CHAT,
        pods=[VLLMStandIn(slots=256)] * 2,
        load=partial(loads.chats, clients=200, prompt_words=50, tokens=range(50, 151)),
        restarts=[5, 25],
    ),
    "job": Row(
        model=CHAT,
        pods=FULL_PODS,
        load=partial(overload.job, calls=2000, workers=2000, tokens=range(40, 121), timeout=600),
        goals=JOB_GOALS,
    ),
    "workers": Row(
        model=CHAT,
        pods=FULL_PODS,
        load=partial(overload.job, calls=400, workers=200, tokens=range(300, 551), timeout=60),
        goals=JOB_GOALS,
    ),
    "users-beside-job": Row(
        model=CHAT,
        pods=FULL_PODS,
        load=partial(overload.users, share=0.5, low_workers=150),
        goals=[
            at_least(95, "First tokens within 2 s, % of users", overload.prompt_percent_of_users),
            at_least(70, "Busy slots, %", overload.busy_percent),
        ],
    ),
    "newest-first": Row(
        model=CHAT,
        pods=FULL_PODS,
        load=partial(overload.users, share=2),
        goals=[at_least(85, "First tokens within 2 s, % of capacity", overload.prompt_percent_of_capacity)],
        settings={"queue_order": "newest"},
    ),
}
