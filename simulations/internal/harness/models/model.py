"""Models for Triton's Python backend, selected by the model's name.

echo     returns its input.
paced    does the same, and takes 50 ms for each request.
slow     takes 250 ms, and has two instances.
history  returns all inputs of the request's sequence so far.
words    streams the words of its input.

llm and streaming_llm are echo and words with the inputs of the vLLM backend. All models log the IDs of their requests.

The word "!fail" produces an error. In words, "!wait" blocks until the request is
canceled, and "!waiting" is replaced by the number of requests blocked that way.
"""

import threading
import time
from typing import Any

import numpy as np
import triton_python_backend_utils as pb

ECHO_SECONDS = {"echo": 0, "llm": 0, "paced": 0.05, "slow": 0.25}


def read_text(request: Any) -> str:
    return str(pb.get_input_tensor_by_name(request, "text_input").as_numpy()[0], "utf-8")


def make_response(text: str) -> Any:
    if text == "!fail":
        return pb.InferenceResponse(error=pb.TritonError("the model rejected its input"))
    return pb.InferenceResponse([pb.Tensor("text_output", np.array([text.encode()], dtype=object))])


class TritonPythonModel:
    def initialize(self, args: dict[str, str]) -> None:
        self.name = args["model_name"]
        self.histories: dict[int | str, str] = {}
        self.waiting: set[int] = set()

    def execute(self, requests: list[Any]) -> list[Any] | None:
        for request in requests:
            if request.request_id():
                print(f"request {request.request_id()}", flush=True)
        if self.name in ECHO_SECONDS:
            time.sleep(ECHO_SECONDS[self.name] * len(requests))
            return [make_response(read_text(request)) for request in requests]
        if self.name == "history":
            return [make_response(self.extend_history(request)) for request in requests]
        for request in requests:
            threading.Thread(target=self.stream, args=(read_text(request), request.get_response_sender())).start()
        return None

    def extend_history(self, request: Any) -> str:
        sequence = request.correlation_id()
        if request.flags() & pb.TRITONSERVER_REQUEST_FLAG_SEQUENCE_START:
            self.histories[sequence] = ""
        self.histories[sequence] += read_text(request)
        return self.histories[sequence]

    def stream(self, text: str, sender: Any) -> None:
        for word in text.split():
            if word == "!wait":
                self.waiting.add(id(sender))
                sender.send(make_response(word))
                while not sender.is_cancelled():
                    time.sleep(0.02)
                self.waiting.remove(id(sender))
            else:
                sender.send(make_response(str(len(self.waiting)) if word == "!waiting" else word))
            time.sleep(0.02)
        sender.send(flags=pb.TRITONSERVER_RESPONSE_COMPLETE_FINAL)
