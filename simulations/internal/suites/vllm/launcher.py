"""Runs the vllm command in forks of a process that has imported vLLM, which is most of a start's work."""

import multiprocessing
import os
import sys
from collections.abc import Sequence
from importlib.metadata import entry_points
from pathlib import Path

from harness.fleet import HARNESS, TOOLS
from harness.forked import Forked

PLUGIN = HARNESS / "vllm_plugin"
ENVIRONMENT = {
    # These two keep PyTorch from initializing CUDA, after which vLLM would not fork its engine process.
    "CUDA_VISIBLE_DEVICES": "",
    "PYTORCH_NVML_BASED_CUDA_CHECK": "1",
    "DO_NOT_TRACK": "1",
    "HF_HUB_OFFLINE": "1",
    "HF_MODULES_CACHE": str(TOOLS / "vllm/cache/modules"),
    "OMP_NUM_THREADS": "1",
    "PYTHONPATH": str(PLUGIN),
    "VLLM_CACHE_ROOT": str(TOOLS / "vllm/cache"),
    "VLLM_HOST_IP": "127.0.0.1",
    "VLLM_NO_USAGE_STATS": "1",
    "VLLM_WORKER_MULTIPROC_METHOD": "fork",
}
PRELOADED = [
    "vllm.entrypoints.cli.main",
    "vllm.entrypoints.cli.serve",
    "vllm.entrypoints.cli.benchmark.main",
    "vllm.entrypoints.launchers.api_server.entry",
    "vllm.model_executor.layers.quantization.online.base",
    "vllm.v1.engine.async_llm",
    "vllm.v1.engine.core",
    "plaincpu.worker",
]


def prepare() -> None:
    """Sets the environment of this process, which the commands and all other children inherit."""
    os.environ.update(ENVIRONMENT)
    sys.path.append(str(PLUGIN))
    multiprocessing.set_forkserver_preload(PRELOADED)


def start(arguments: Sequence[str], environment: dict[str, str], log: Path) -> Forked:
    """Starts the vllm command."""
    return Forked(run, arguments, environment, log)


def run(arguments: Sequence[str]) -> None:
    sys.argv = ["vllm", *arguments]
    (script,) = entry_points(group="console_scripts", name="vllm")
    sys.exit(script.load()())
