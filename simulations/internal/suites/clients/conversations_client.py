"""Holds conversations over gRPC, and prints the responses: conversations_client.py ADDRESS KEY WAY."""

import contextlib
import json
import queue
import sys
from collections.abc import Iterator
from random import Random
from typing import Any

import numpy as np
import tritonclient.grpc as triton

from common import TIMEOUT

CONVERSATIONS = 6  # they divide evenly among the pods, so that one way of calling leaves no cache fuller for the next
TURNS = 8

address, key, way = sys.argv[1:]
client = triton.InferenceServerClient(address)
headers = {"authorization": f"Bearer {key}"}
arrivals: queue.Queue[Any] = queue.Queue()
responses: dict[str, list[Any]] = {}

Turn = tuple[str, list[Any]]  # the request's ID and inputs


def make_turn(conversation: int, number: int) -> Turn:
    name = f"{way}-{conversation}"
    prompt = " ".join([name * 100] * (2 + number))
    text = triton.InferInput("text_input", [1], "BYTES").set_data_from_numpy(np.array([prompt.encode()], dtype=object))
    return f"{name}/{number}", [text]


def rounds() -> Iterator[list[Turn]]:
    """Yields the next turn of each conversation, in a changing order."""
    random = Random(0)
    for number in range(TURNS):
        yield [make_turn(conversation, number) for conversation in random.sample(range(CONVERSATIONS), CONVERSATIONS)]


def record(result: Any) -> None:
    response = result.get_response(as_json=True)
    responses.setdefault(response["id"], []).append(response)


@contextlib.contextmanager
def open_stream() -> Iterator[None]:
    client.start_stream(lambda result, error: arrivals.put(error or result), headers=headers)
    try:
        yield
    finally:
        client.stop_stream()


def send_together(*turns: Turn) -> None:
    for request_id, inputs in turns:
        client.async_stream_infer("streaming_llm", inputs, request_id=request_id, enable_empty_final_response=True)
    unfinished = len(turns)
    while unfinished:
        result = arrivals.get(timeout=TIMEOUT)
        if isinstance(result, Exception):
            raise result
        record(result)
        if result.get_response().parameters["triton_final_response"].bool_param:
            unfinished -= 1


def unary() -> None:
    for turns in rounds():
        for request_id, inputs in turns:
            record(client.infer("llm", inputs, request_id=request_id, headers=headers, client_timeout=TIMEOUT))


def stream_per_turn() -> None:
    for turns in rounds():
        for turn in turns:
            with open_stream():
                send_together(turn)


def one_stream() -> None:
    with open_stream():
        for turns in rounds():
            for turn in turns:
                send_together(turn)


def overlapping() -> None:
    with open_stream():
        for turns in rounds():
            send_together(*turns)


WAYS = {"unary": unary, "stream-per-turn": stream_per_turn, "one-stream": one_stream, "overlapping": overlapping}
WAYS[way]()
print(json.dumps(responses))
