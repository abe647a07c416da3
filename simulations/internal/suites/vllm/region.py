"""Two paced vLLM pods behind an agent."""

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from typing import Any

from harness import launch
from harness.fleet import ADMIN_PORT, Failure, Fleet, get_json, http_url
from harness.observe import sum_metric
from suites.vllm.load import KINDS, Answer, Load, Request, connect, send
from suites.vllm.pod import Pod

MODEL = "smol"
SLOTS = 8
QUEUE_LIMIT = 12  # vLLM counts running requests too
CLIENTS = 6  # one pod has room for all of them
AGENT = "paced-agent-1"

# All steps use the same flags where they can, because a start takes far longer than a step.
FLAGS = (
    *("--hf-overrides", '{"num_hidden_layers": 1}', "--max-model-len", "1024", "--num-gpu-blocks-override", "48"),
    *("--max-num-seqs", str(SLOTS), "--max-num-queued-reqs", str(QUEUE_LIMIT), "--shutdown-timeout", "60"),
    *("--enable-sleep-mode", "--enable-lora"),
)
ENVIRONMENT = {"PLAINCPU_STEP_SECONDS": "0.05", "VLLM_ALLOW_RUNTIME_LORA_UPDATING": "1", "VLLM_SERVER_DEV_MODE": "1"}


class Region:
    """Faults strike the victim. The other pod provides the uninterrupted answers."""

    def __init__(self, fleet: Fleet) -> None:
        self.fleet = fleet
        self.victim = Pod(fleet, "victim", fleet.host(2, 1), MODEL)
        self.other = Pod(fleet, "other", fleet.host(2, 2), MODEL)
        self.host = fleet.host(1, 1)
        self.url = http_url(self.host)
        self.admin = http_url(self.host, ADMIN_PORT)
        self.request = Request(MODEL)
        self.answers: dict[Request, dict[str, Answer]] = {}
        self.loads: list[Load] = []

    def start(self, flags: Sequence[str] = (), environment: dict[str, str] | None = None) -> None:
        """Starts the pods that are not running as wanted, and a new agent. The arguments are for the victim."""
        self.stop_agent()
        self.victim.start((*FLAGS, *flags), ENVIRONMENT | (environment or {}))
        self.other.start(FLAGS, ENVIRONMENT)
        self.victim.wait_until_ready()
        self.other.wait_until_ready()
        # The agent has default settings. It finds the models and their slots by itself.
        pods = [self.victim.config, self.other.config]
        launch.launch(self.fleet, launch.Region("paced", [self.host], pods, discovers_models=True))
        self.loads = []

    def stop_agent(self) -> None:
        if AGENT in self.fleet.processes:
            self.fleet.kill(AGENT)

    def uninterrupted(self, request: Request) -> dict[str, Answer]:
        """Returns the other pod's direct answer to each kind of a request."""
        request = replace(request, model=MODEL)  # adapters do not change the output
        if request not in self.answers:
            with connect(self.other.url, "none") as client, ThreadPoolExecutor() as pool:
                answers = list(pool.map(lambda kind: send(client, replace(request, kind=kind)), KINDS))
            if any(answer.completion_tokens != request.max_tokens for answer in answers):
                raise Failure(f"the pod's direct answers are incomplete: {answers}")
            self.answers[request] = dict(zip(KINDS, answers, strict=True))
        return self.answers[request]

    def load(self, clients: int = CLIENTS, request: Request | None = None) -> Load:
        """Returns a load on the gateway."""
        request = request or self.request
        self.loads.append(Load(connect(self.url, self.fleet.key), request, self.uninterrupted(request), clients))
        return self.loads[-1]

    def models(self) -> list[str]:
        with connect(self.url, self.fleet.key) as client:
            return [model.id for model in client.models.list()]

    def pods(self) -> Any:
        return get_json(self.admin + "/api/v1/pods")

    def states(self) -> set[str]:
        return {pod["state"] for pod in self.pods()}

    def resumed(self) -> int:
        return int(sum_metric(self.admin, r'rhumb_proxy_resumes_total\{.*result="resumed"'))

    def summary(self) -> str:
        requests = sum(sum(load.finished) for load in self.loads)
        slowest = max(load.slowest for load in self.loads)
        return f"{requests} requests, {self.resumed()} resumed, the slowest took {slowest:.1f} s"
