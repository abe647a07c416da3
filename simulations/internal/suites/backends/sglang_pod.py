"""SGLang on its plain PyTorch paths. Pods are forked from one process that has imported it."""

import json
import multiprocessing
import os
import secrets
import sys
import urllib.request
from collections.abc import Sequence
from typing import Any

from harness.fleet import HARNESS, POD_PORT, TOOLS
from harness.forked import Forked
from harness.observe import find_child
from suites.backends.client import MODEL
from suites.backends.pod import Generations, Pod

SLOTS = 4
ADMIN_KEY = secrets.token_hex()  # without one, SGLang refuses to pause
STUBS = HARNESS / "sglang_stubs"
ENVIRONMENT = {
    "CUDA_VISIBLE_DEVICES": "",
    "GLOO_SOCKET_IFNAME": "lo",
    "HF_HUB_OFFLINE": "1",
    "SGLANG_HOST_IP": "127.0.0.1",
    "SGLANG_USE_CPU_ENGINE": "1",
    "TORCHDYNAMO_DISABLE": "1",
}
FLAGS = (
    *("--model-path", str(TOOLS / "weights"), "--served-model-name", MODEL, "--dtype", "float32"),
    *("--device", "cpu", "--attention-backend", "torch_native", "--disable-overlap-schedule", "--sleep-on-idle"),
    *("--max-total-tokens", "8192", "--context-length", "2048", "--max-running-requests", str(SLOTS)),
    *("--enable-metrics", "--log-requests", "--log-requests-level", "3", "--log-requests-format", "json"),
    *("--admin-api-key", ADMIN_KEY),
)
PRELOADED = ["sglang.launch_server", "sglang.srt.entrypoints.http_server", "sglang.srt.models.llama"]


def prepare() -> None:
    """Sets the environment of this process, which the fork server inherits."""
    os.environ.update(ENVIRONMENT, PYTHONPATH=str(STUBS))
    sys.path.append(str(STUBS))
    multiprocessing.set_forkserver_preload(PRELOADED)


def serve(arguments: Sequence[str]) -> None:
    from sglang.launch_server import prepare_server_args, run_server

    # SGLang would spawn its scheduler and detokenizer, which would each import it again.
    multiprocessing.set_start_method("fork", force=True)
    multiprocessing.set_start_method = lambda method, force=False: None
    run_server(prepare_server_args(list(arguments)))


class SGLang(Pod):
    ready_path = "/ready"

    def start(self, *flags: str) -> None:
        prepare()
        arguments = (*FLAGS, "--host", self.host, "--port", str(POD_PORT), *flags)
        self.fleet.processes[self.name] = Forked(serve, arguments, {}, self.log)

    def stop(self) -> None:
        if self.name in self.fleet.processes:
            self.fleet.kill(self.name)

    def events(self, kind: str) -> list[Any]:
        """Returns the entries of one kind in the request log."""
        lines = [line for line in self.read_log().splitlines(keepends=True) if line.endswith("}\n")]
        return [json.loads(line[line.index("{") :]) for line in lines if f'"event": "{kind}"' in line]

    def generations(self) -> Generations:
        """Counts generations of one token as probes: canaries, and the check that precedes a resumed stream."""
        limits = [event["obj"]["sampling_params"]["max_new_tokens"] for event in self.events("request.received")]
        return Generations(requests=len(limits) - limits.count(1), probes=limits.count(1))

    def worker(self) -> int:
        return find_child(self.process, "sglang::scheduler")

    def post(self, path: str, body: Any) -> None:
        headers = {"Content-Type": "application/json", "Authorization": f"Bearer {ADMIN_KEY}"}
        request = urllib.request.Request(self.url + path, json.dumps(body).encode(), headers)
        urllib.request.urlopen(request, timeout=60).close()
