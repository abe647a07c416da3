"""Runs workers of Dynamo's mocker behind a frontend, and presents them as vLLM pods."""

import contextlib
import json
import re
import subprocess
import urllib.request
from dataclasses import dataclass

from benchmarks.routing import engine
from harness.fleet import HTTP_PORT, ROOT, STARTUP_SECONDS, TOOLS, Fleet, http_url
from harness.observe import wait_until


@dataclass(frozen=True)
class Lane:
    """A router, with the addresses of its gateways and the URLs of its pods."""

    name: str
    hosts: list[str]
    pods: list[str]
    ranks: int  # of each pod

    @property
    def urls(self) -> list[str]:
        return [http_url(host) for host in self.hosts]


class Mocker:
    """One router's workers. They have processes of their own, so that a busy machine slows all routers' alike."""

    def __init__(self, fleet: Fleet, lane: Lane, host: str) -> None:
        self.lane = lane
        self.fleet = fleet
        self.host = host
        self.worker_urls = [url for url in lane.pods for _ in range(lane.ranks)]
        self.workers: dict[str, int] = {}  # IDs, by the URL of the worker's metrics

    def start(self, router_mode: str) -> None:
        folder = self.fleet.folder
        self.start_module(
            "mocker",
            ["DYN_SYSTEM_PORT=0", f"DYN_SYSTEM_HOST={self.host}"],
            *("--num-workers", str(len(self.worker_urls)), "--stagger-delay", "0", "--kv-bytes-per-token", "1"),
            *("--model-path", f"{folder}/model", "--model-name", engine.MODEL),
            *("--extra-engine-args", f"{folder}/engine.json"),
        )
        self.start_module(
            "frontend",
            ["DYN_IGNORE_OPENAI_FE_UNSUPPORTED_FIELDS=1"],  # vllm-router adds some, which vLLM ignores
            *("--http-host", self.host, "--http-port", str(HTTP_PORT), "--router-mode", router_mode),
        )

    def start_module(self, module: str, environment: list[str], *flags: str) -> None:
        folder = self.fleet.folder
        self.fleet.start(
            f"{self.lane.name}-{module}",
            *("env", f"HOME={folder}", "HF_HUB_OFFLINE=1", "TOKENIZERS_PARALLELISM=false", *environment),
            *(f"DYN_FILE_KV={folder}/{self.lane.name}.kv", "DYN_TCP_RPC_HOST=127.0.0.1", "DYN_LOG=error"),
            TOOLS / "dynamo/bin/python",
            *("-I", "-m", f"dynamo.{module}", "--discovery-backend", "file", *flags),
        )

    def wait_until_ready(self) -> None:
        self.fleet.wait_for(http_url(self.host) + "/v1/models", lambda page: bool(page["data"]))
        wait_until(self.find_workers, f"the workers of {self.lane.name} were up", STARTUP_SECONDS)

    def find_workers(self) -> bool:
        """Reports whether all workers are known. Each serves its metrics on a random port of the host."""
        self.fleet.check_running()
        sockets = subprocess.check_output(["ss", "-Hltn", "src", self.host], text=True)
        ports = set(map(int, re.findall(rf"{self.host}:(\d+)", sockets))) - {HTTP_PORT}
        urls = {http_url(self.host, port) + "/metrics" for port in ports}
        for url in urls - self.workers.keys():
            with contextlib.suppress(OSError), urllib.request.urlopen(url, timeout=10) as response:
                if label := re.search(rb'worker_id="(\w+)"', response.read()):
                    self.workers[url] = int(label[1], 16)
        return len(self.workers) == len(self.worker_urls)

    def start_pods(self) -> None:
        poses_as_sglang = self.lane.name == "smg" and self.lane.ranks > 1  # SMG asks no other engine for its ranks
        pods = [
            {
                "listen": url.removeprefix("http://"),
                "model": engine.MODEL,
                "frontend_url": http_url(self.host),
                "worker_id": str(worker_id),
                "metrics_url": metrics_url,
                "blocks": engine.BLOCKS,
                "block_size": engine.BLOCK_WORDS,
                "context": engine.CONTEXT_WORDS,
                "owner": "sglang" if poses_as_sglang else "vllm",
            }
            for url, (metrics_url, worker_id) in zip(self.worker_urls, self.workers.items(), strict=True)
        ]
        name = f"{self.lane.name}-pods"
        (self.fleet.folder / f"{name}.json").write_text(json.dumps(pods))
        self.fleet.start(name, ROOT / "bin/racepods", f"{name}.json")
        for url in self.lane.pods:
            self.fleet.wait_for(url + "/health")
