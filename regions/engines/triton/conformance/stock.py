"""A model for Triton's Python backend that behaves like NVIDIA's stock LLM configurations.

The parameter "kind" selects trtllm, llmapi, vllm, or echo. A token is a word of four bytes.
A prompt that ends in "wait" pauses after three tokens, until the repository has a file named "go".
One that ends in "full" is refused twice, as by a full queue.
"""

from __future__ import annotations

import json
import threading
import time
import zlib
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import numpy as np
import triton_python_backend_utils as pb

WORDS = (" aft", " bow", " ebb", " fog", " jib", " lee", " sea")
FULL = "[TensorRT-LLM][ERROR] Maximum queue size of 4 has been reached, please try again later"
LLMAPI_NAMES = {
    "stream": "streaming",
    "max_tokens": "sampling_param_max_tokens",
    "exclude_input_in_output": "sampling_param_exclude_input_from_output",
}


class TritonPythonModel:
    def initialize(self, args: dict[str, str]) -> None:
        config = json.loads(args["model_config"])
        settings = {name: value["string_value"] for name, value in config["parameters"].items()}
        self.kind = settings["kind"]
        self.accumulates = self.kind == "llmapi" or settings.get("accumulate_tokens") == "true"
        self.decoupled = pb.using_decoupled_model_transaction_policy(config)
        self.shape = (1, 1) if config["max_batch_size"] else (1,)
        self.go = Path(args["model_repository"]).parent / "go"
        self.refusals: Counter[str] = Counter()

    def execute(self, requests: list[pb.InferenceRequest]) -> list[pb.InferenceResponse] | None:
        if not self.decoupled:
            return [next(self.respond(request))[0] for request in requests]
        for request in requests:
            threading.Thread(target=self.send, args=(request, request.get_response_sender())).start()
        return None

    def send(self, request: pb.InferenceRequest, sender: pb.InferenceResponseSender) -> None:
        for response, last in self.respond(request):
            sender.send(response, flags=pb.TRITONSERVER_RESPONSE_COMPLETE_FINAL if last else 0)

    def read(self, request: pb.InferenceRequest, name: str, default: object = None) -> Any:
        tensor = pb.get_input_tensor_by_name(request, LLMAPI_NAMES.get(name, name) if self.kind == "llmapi" else name)
        return default if tensor is None else tensor.as_numpy().item(0)

    def tensor(self, name: str, value: bytes | int) -> pb.Tensor:
        return pb.Tensor(name, np.full(self.shape, value, dtype=object if isinstance(value, bytes) else np.int32))

    def refusal(self, prompt: str, streams: bool) -> str:
        if prompt.endswith("full") and self.refusals[prompt] < 2:
            self.refusals[prompt] += 1
            return FULL
        return "Streaming is only supported in decoupled mode." if streams and not self.decoupled else ""

    def respond(self, request: pb.InferenceRequest) -> Iterator[tuple[pb.InferenceResponse, bool]]:
        """Yields each response, and whether it is the last."""
        prompt, streams = self.read(request, "text_input").decode(), self.read(request, "stream")
        if self.kind == "echo":
            yield pb.InferenceResponse([self.tensor("text_output", prompt.encode())]), True
            return
        if why := self.refusal(prompt, streams):
            yield pb.InferenceResponse(error=pb.TritonError(why)), True
            return
        sampling = json.loads(self.read(request, "sampling_parameters", request.parameters()))
        limit = self.read(request, "max_tokens", sampling.get("max_tokens"))
        echo = "" if self.read(request, "exclude_input_in_output") else prompt
        answer = ""
        for n in range(1, limit + 1):
            while n > 3 and prompt.endswith("wait") and not self.go.exists():
                time.sleep(0.02)
            word = WORDS[zlib.crc32((prompt + answer).encode()) % len(WORDS)]
            answer += word
            if streams:
                yield self.response(request, answer if self.accumulates else word, 1, n == limit), n == limit
        if not streams:  # TensorRT-LLM counts all the tokens that it returns
            count = limit + len(echo.split()) if self.kind == "trtllm" else limit
            yield self.response(request, echo + answer, count, True), True

    def response(self, request: pb.InferenceRequest, text: str, count: int, last: bool) -> pb.InferenceResponse:
        offered: dict[str, bytes | int] = {
            "finish_reason": b"length" if last else b"None",
            "num_input_tokens": len(self.read(request, "text_input").split()),
            "num_output_tokens": count,
        }
        asked = [self.tensor(name, value) for name, value in offered.items() if self.read(request, "return_" + name)]
        return pb.InferenceResponse([self.tensor("text_output", text.encode()), *asked])
