"""A model for Triton's Python backend that sleeps instead of computing.

A decoupled model generates text, one token per "seconds", with the tensors of Triton's vLLM backend. Under the name
tensorrt_llm it also has that backend's request gauges. Any other model returns its input x as y, and takes "seconds"
for a batch. If error.txt beside it has a message, it fails every request at once.
"""

import json
import threading
import time
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import Any

import numpy as np
import triton_python_backend_utils as pb

SLOTS = 64
TOKEN = b" ~"


def read_input(request: Any, name: str, default: Any = None) -> Any:
    tensor = pb.get_input_tensor_by_name(request, name)
    return default if tensor is None else tensor.as_numpy().flat[0]


def echo(request: Any) -> Any:
    return pb.InferenceResponse([pb.Tensor("y", pb.get_input_tensor_by_name(request, "x").as_numpy())])


def text_response(request: Any, tokens: int, finish_reason: bytes) -> Any:
    optional = {
        "finish_reason": np.array([finish_reason], dtype=object),
        "num_input_tokens": np.array([len(read_input(request, "text_input").split())], dtype=np.uint32),
        "num_output_tokens": np.array([tokens], dtype=np.uint32),
    }
    tensors = [pb.Tensor(name, value) for name, value in optional.items() if read_input(request, f"return_{name}")]
    return pb.InferenceResponse([pb.Tensor("text_output", np.array([TOKEN * tokens], dtype=object)), *tensors])


class TritonPythonModel:
    def initialize(self, args: dict[str, str]) -> None:
        config = json.loads(args["model_config"])
        self.seconds = float(config["parameters"]["seconds"]["string_value"])
        self.error = Path(__file__).with_name("error.txt").read_text()
        self.decoupled = pb.using_decoupled_model_transaction_policy(config)
        self.slots = ThreadPoolExecutor(SLOTS)
        self.active: set[Future[None]] = set()
        if args["model_name"] == "tensorrt_llm":
            threading.Thread(target=self.publish_gauges, daemon=True).start()

    def publish_gauges(self) -> None:
        family = pb.MetricFamily("nv_trt_llm_request_metrics", "Requests", pb.MetricFamily.GAUGE)
        gauges = {}
        while True:
            active = len(self.active)
            values = {
                "max": SLOTS,
                "active": active,
                "scheduled": min(active, SLOTS),
                "waiting": max(0, active - SLOTS),
            }
            for kind, value in values.items():
                if kind not in gauges:
                    gauges[kind] = family.Metric({"model": "tensorrt_llm", "version": "1", "request_type": kind})
                gauges[kind].set(value)
            time.sleep(self.seconds)

    def execute(self, requests: list[Any]) -> list[Any] | None:
        if self.decoupled:
            for request in requests:
                generation = self.slots.submit(self.generate, request, request.get_response_sender())
                self.active.add(generation)
                generation.add_done_callback(self.active.remove)
            return None
        if self.error:
            return [pb.InferenceResponse(error=pb.TritonError(self.error)) for _ in requests]
        time.sleep(self.seconds)
        return [echo(request) for request in requests]

    def generate(self, request: Any, sender: Any) -> None:
        began = time.monotonic()
        parameters = json.loads(read_input(request, "sampling_parameters", request.parameters()))
        limit = int(read_input(request, "max_tokens", parameters.get("max_tokens", 16)))
        per_response = 1 if read_input(request, "stream") else limit
        for generated in range(per_response, limit + 1, per_response):
            time.sleep(max(0, began + generated * self.seconds - time.monotonic()))
            if generated < limit:
                sender.send(text_response(request, per_response, b"None"))
        sender.send(text_response(request, per_response, b"length"), flags=pb.TRITONSERVER_RESPONSE_COMPLETE_FINAL)
