"""The step vllm: Rhumb, vllm-router and NGINX on real vLLM, with contexts of 1.5 times the caches."""

import json
import shutil
from pathlib import Path

from benchmarks.parity.vllm_standin import MODEL
from benchmarks.routing.model import FILES
from harness.fleet import POD_PORT, Failure, Fleet, http_url
from harness.launch import CacheAwareRouter, Nginx, count_missing_tokens, launch
from suites.caches import engine, sites
from suites.caches.clients import MEASURED_SECONDS, WARM_UP_SECONDS, Clients, Crowd, Load, check_punctual, run_together
from suites.caches.results import Window, print_table
from suites.vllm.pod import Pod

MIN_GAIN = 1.3
MAX_CHAT_SECONDS = 2
MAX_UNTOKENIZED = 0.01  # of vllm-router's requests

VLLM_ROUTER = "vllm-router"
NGINX = "nginx"
RIVALS = (VLLM_ROUTER, NGINX)
REGION = "dublin"
SHARE = 1.5
END = WARM_UP_SECONDS + MEASURED_SECONDS

SHAPE: dict[str, object] = {
    "hidden_size": 8,
    "max_position_embeddings": engine.CONTEXT_TOKENS,
    "num_attention_heads": 1,
    "num_hidden_layers": 1,
    "num_key_value_heads": 1,
}
OVERRIDES: dict[str, dict[str, object]] = {
    "config.json": SHAPE,
    "tokenizer_config.json": {"auto_map": {"AutoTokenizer": [None, "word_tokenizer.WordTokenizer"]}},
}
FLAGS = (
    *("--trust-remote-code", "--max-model-len", str(engine.CONTEXT_TOKENS)),
    *("--block-size", str(engine.BLOCK_TOKENS), "--num-gpu-blocks-override", str(engine.BLOCKS)),
    *("--max-num-batched-tokens", str(engine.CHUNK_TOKENS), "--max-num-seqs", str(engine.SEQUENCES)),
    *("--stream-interval", "4", "--enable-prompt-tokens-details", "--disable-uvicorn-access-log"),
    "--enable-scale-out",  # for the route from which vllm-router gets a chat's tokens
)


def start_pods(fleet: Fleet, speed: float) -> None:
    """Starts vLLM with a model that has only a tokenizer."""
    folder = fleet.folder / "model"
    folder.mkdir()
    for name, content in FILES.items():
        (folder / name).write_text(json.dumps(content | OVERRIDES.get(name, {})))
    shutil.copy(Path(__file__).with_name("word_tokenizer.py"), folder)
    pods = [Pod(fleet, name, host, MODEL, folder) for name, host in sites.pod_hosts(fleet, REGION).items()]
    for pod in pods:
        pod.start(FLAGS, engine.pace(speed))
    for pod in pods:
        pod.wait_until_ready()


def start_router(fleet: Fleet, row: str) -> list[str]:
    if row not in RIVALS:
        return sites.start_rhumb(fleet, row, {REGION: 2})[REGION]
    host = sites.host(fleet, REGION, 1)
    pods = [http_url(pod, POD_PORT) for pod in sites.pod_hosts(fleet, REGION).values()]
    rival = Nginx(row, host, pods, "hash $http_x_conversation") if row == NGINX else CacheAwareRouter(row, host, pods)
    launch(fleet, rival)
    return [rival.url]


def start(fleet: Fleet, row: str, load: Load) -> Clients:
    start_pods(fleet, load.speed)
    return Clients(fleet, load, [Crowd(REGION, SHARE, start_router(fleet, row))])


def check_tokenized(clients: Clients) -> None:
    missing = count_missing_tokens(sites.host(clients.fleet, REGION, 1))
    summary = f"vllm-router routed {missing} of {len(clients.records)} requests without their tokens"
    if missing > MAX_UNTOKENIZED * len(clients.records):
        raise Failure(f"the comparison is unfair: {summary}; repeat it on an idle machine")
    print(summary)


def judge(windows: dict[str, Window]) -> str:
    if sites.WAIT not in windows:
        return f"not judged without the row {sites.WAIT}"
    own = windows[sites.WAIT]
    chat_seconds = own.wait(own.chats, 0.5)
    gains = {rival: own.rate() / windows[rival].rate() for rival in RIVALS if rival in windows}
    comparisons = [
        f"{gains[rival]:.2f} times the turns of {rival}" if rival in gains else f"not compared with {rival}"
        for rival in RIVALS
    ]
    summary = f"{', '.join(comparisons)}; the median chat waited {chat_seconds:.1f} s"
    if chat_seconds > MAX_CHAT_SECONDS or any(gain < MIN_GAIN for gain in gains.values()):
        raise Failure(f"{summary}; want at least {MIN_GAIN} times and at most {MAX_CHAT_SECONDS} s")
    return summary


def run(fleets: dict[str, Fleet], load: Load) -> str:
    rows = {row: start(fleet, row, load) for row, fleet in fleets.items()}
    late = run_together(*(clients.run(END) for clients in rows.values()))
    windows = {row: clients.window(WARM_UP_SECONDS, END) for row, clients in rows.items()}
    print_table({row: window.cells(engine.REGION_TOKENS) for row, window in windows.items()})
    check_punctual(late)
    if VLLM_ROUTER in rows:
        check_tokenized(rows[VLLM_ROUTER])
    return judge(windows)
