"""Streams through rhumb connect with an SDK at its default settings: connect_client.py openai|anthropic|triton.

suites/connect describes the protocol.
"""

import json
import os
import queue
import sys
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

Streamer = Callable[[dict[str, Any], str], Iterator[str]]
printing = threading.Lock()


def report(**fields: Any) -> None:
    with printing:
        print(json.dumps(fields), flush=True)


def load_openai() -> Streamer:
    import openai

    completions = openai.OpenAI().chat.completions

    def stream(job: dict[str, Any], prompt: str) -> Iterator[str]:
        messages = [{"role": "user", "content": prompt}]
        finished = False
        for chunk in completions.create(
            model=job["model"], messages=messages, max_tokens=job["tokens"], temperature=0, stream=True
        ):
            finished = finished or bool(chunk.choices[0].finish_reason)
            yield chunk.choices[0].delta.content or ""
        assert finished, "the stream has no finish reason"

    return stream


def load_anthropic() -> Streamer:
    import anthropic

    api = anthropic.Anthropic().messages

    def stream(job: dict[str, Any], prompt: str) -> Iterator[str]:
        messages = [{"role": "user", "content": prompt}]
        with api.stream(model=job["model"], messages=messages, max_tokens=job["tokens"]) as events:
            yield from events.text_stream
            assert events.get_final_message().stop_reason, "the message has no stop reason"

    return stream


def load_triton() -> Streamer:
    import numpy as np
    import tritonclient.grpc as api

    def stream(job: dict[str, Any], prompt: str) -> Iterator[str]:
        inputs = [
            api.InferInput("text_input", [1], "BYTES").set_data_from_numpy(np.array([prompt.encode()], dtype=object)),
            api.InferInput("stream", [1], "BOOL").set_data_from_numpy(np.array([True])),
        ]
        responses: queue.Queue[tuple[Any, Any]] = queue.Queue()
        with api.InferenceServerClient(os.environ["TRITON_URL"]) as client:
            headers = {"authorization": "Bearer " + os.environ["OPENAI_API_KEY"]}
            client.start_stream(lambda result, error: responses.put((result, error)), headers=headers)
            parameters = {"max_tokens": job["tokens"]}
            client.async_stream_infer(job["model"], inputs, parameters=parameters, enable_empty_final_response=True)
            while True:
                result, error = responses.get()
                if error:
                    raise error
                if (text := result.as_numpy("text_output")) is not None:
                    yield text[0].decode()
                if result.get_response().parameters["triton_final_response"].bool_param:
                    return

    return stream


def run(stream: Streamer, job: dict[str, Any], prompt: str) -> None:
    try:
        for text in stream(job, prompt):
            report(prompt=prompt, text=text)
    except Exception as error:
        report(prompt=prompt, error=repr(error))
    else:
        report(prompt=prompt, done=True)


def main() -> None:
    stream = {"openai": load_openai, "anthropic": load_anthropic, "triton": load_triton}[sys.argv[1]]()
    report(ready=True)
    job = json.load(sys.stdin)
    with ThreadPoolExecutor(len(job["prompts"])) as pool:
        for prompt in job["prompts"]:
            pool.submit(run, stream, job, prompt)


if __name__ == "__main__":
    main()
