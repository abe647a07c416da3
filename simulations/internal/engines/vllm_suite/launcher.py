"""Runs the vllm command in forks of a process that has imported vLLM, which is most of a start's work."""

import multiprocessing
import os
import signal
import sys
import threading
import time
from collections.abc import Sequence
from importlib.metadata import entry_points
from pathlib import Path

from fleet import HERE, TOOLS

PLUGIN = HERE / "vllm_plugin"
ENVIRONMENT = {
    # These two keep PyTorch from initializing CUDA, after which vLLM would not fork its engine process.
    "CUDA_VISIBLE_DEVICES": "",
    "PYTORCH_NVML_BASED_CUDA_CHECK": "1",
    "DO_NOT_TRACK": "1",
    "HF_HUB_OFFLINE": "1",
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


class Command:
    """A running vllm command in its own process group. It has the methods of Popen that Fleet uses."""

    def __init__(self, arguments: Sequence[str], environment: dict[str, str], log: Path) -> None:
        log.touch()
        self.process = multiprocessing.get_context("forkserver").Process(target=run, args=(arguments, environment, log))
        self.process.start()
        assert self.process.pid is not None
        self.pid = self.process.pid
        while self.poll() is None and os.getpgid(self.pid) != self.pid:
            time.sleep(0.01)

    def poll(self) -> int | None:
        return self.process.exitcode

    def wait(self) -> int | None:
        self.process.join()
        return self.poll()


def run(arguments: Sequence[str], environment: dict[str, str], log: Path) -> None:
    os.setpgid(0, 0)
    threading.Thread(target=end_with_suite, daemon=True).start()
    os.environ.update(environment)
    os.chdir(log.parent)
    with log.open("ab") as file:
        os.dup2(file.fileno(), sys.stdout.fileno())
        os.dup2(file.fileno(), sys.stderr.fileno())
    sys.argv = ["vllm", *arguments]
    (script,) = entry_points(group="console_scripts", name="vllm")
    sys.exit(script.load()())


def end_with_suite() -> None:
    """Kills the calling process and its children when the suite exits, even by SIGKILL."""
    if suite := multiprocessing.parent_process():
        suite.join()
        os.killpg(0, signal.SIGKILL)
