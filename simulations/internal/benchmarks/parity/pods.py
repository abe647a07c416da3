"""The kinds of pods that a row can use."""

import os
import shutil
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import ClassVar, Protocol

from benchmarks.parity.vllm_standin import MODEL
from harness.fleet import GRPC_PORT, POD_PORT, TOOLS, TRITON_METRICS_PORT, Fleet

HERE = Path(__file__).parent


class Pod(Protocol):
    ports: ClassVar[Mapping[str, int]]  # by their keys in static discovery
    ready_path: ClassVar[str]

    def start(self, fleet: Fleet, name: str, host: str) -> None:
        """Starts the pod, which need not be ready on return."""


@dataclass(frozen=True)
class Triton:
    """A real Triton server with models from the models folder. With an error, it is ready but fails every request."""

    models: Sequence[str]
    error: str = ""
    ports: ClassVar[Mapping[str, int]] = {"http": POD_PORT, "grpc": GRPC_PORT, "metrics": TRITON_METRICS_PORT}
    ready_path: ClassVar[str] = "/v2/health/ready"

    def start(self, fleet: Fleet, name: str, host: str) -> None:
        repository = fleet.folder / name
        for model in self.models:
            version = repository / model / "1"
            version.mkdir(parents=True)
            shutil.copy(HERE / f"models/{model}.pbtxt", repository / model / "config.pbtxt")
            shutil.copy(HERE / "triton_model.py", version / "model.py")
            (version / "error.txt").write_text(self.error)
        # With enough shared memory from the start, the Python backend never remaps it while threads use it.
        fleet.launch_triton(name, host, repository, f"--backend-config=python,shm-default-byte-size={32 << 20}")


@dataclass(frozen=True)
class Llama:
    """A real llama-server with four slots.

    It is pinned to a core, which it shares equally with the same pod of the other proxies. Whatever else slows that
    core therefore slows them alike.
    """

    core: int
    ports: ClassVar[Mapping[str, int]] = {"openai": POD_PORT}
    ready_path: ClassVar[str] = "/health"

    def start(self, fleet: Fleet, name: str, host: str) -> None:
        cores = sorted(os.sched_getaffinity(0))
        os.sched_setaffinity(0, [cores[self.core % len(cores)]])
        try:
            flags = ("--model", str(TOOLS / "quantized/shallow.gguf"), "--parallel", "4", "--ignore-eos")
            fleet.start_llama(name, host, MODEL, *flags)
        finally:
            os.sched_setaffinity(0, cores)


@dataclass(frozen=True)
class VLLMStandIn:
    slots: int
    ports: ClassVar[Mapping[str, int]] = {"openai": POD_PORT}
    ready_path: ClassVar[str] = "/health"

    def start(self, fleet: Fleet, name: str, host: str) -> None:
        fleet.start(name, sys.executable, "-m", "benchmarks.parity.vllm_standin", host, str(self.slots))
