"""The rows of the benchmark. To add one, combine pods from pods.py with a load from loads.py, and describe it in
docs/benchmarks.md."""

from collections.abc import Callable, Coroutine, Sequence
from dataclasses import dataclass
from functools import partial

from parity import loads
from parity.pods import Llama, Pod, Triton, VLLMStandIn
from parity.report import Request
from parity.vllm_standin import MODEL as CHAT


@dataclass(frozen=True)
class Row:
    model: str
    pods: Sequence[Pod]
    load: Callable[[loads.Target], Coroutine[None, None, list[Request]]]
    profile: str = ""
    # Where the proxy's own CPU time decides, the proxies run one after another and the result is only reported.
    proxy_bound: bool = False


ROWS = {
    "batching": Row(
        model="batched",
        pods=[Triton(["batched"])] * 2,
        load=partial(loads.infer, clients=256),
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
}
