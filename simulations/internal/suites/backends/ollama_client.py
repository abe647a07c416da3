"""Calls a server with Ollama's unmodified Python client, which has an environment of its own, and prints the results.

The client reads OLLAMA_HOST and OLLAMA_API_KEY. The arguments are a model for text and one for embeddings.
"""

import json
import sys
from collections.abc import Callable
from functools import partial
from typing import Any

import ollama

OPTIONS = {"temperature": 0, "num_predict": 12}
PROMPT = "Name three colors."
MESSAGES = [{"role": "user", "content": PROMPT}]
VARYING = {"created_at", "total_duration", "load_duration", "prompt_eval_duration", "eval_duration", "expires_at"}


def stable(value: Any) -> Any:
    """Returns a JSON value without the times, which differ in each response."""
    if isinstance(value, dict):
        return {name: stable(member) for name, member in value.items() if name not in VARYING}
    return list(map(stable, value)) if isinstance(value, list) else value


def run(call: Callable[[], Any]) -> Any:
    """Returns the parts of a response, of which only a stream has several, or the status of an error."""
    try:
        response = call()
        parts = [response] if hasattr(response, "model_dump") else list(response)
    except ollama.ResponseError as error:
        return error.status_code
    return [stable(part.model_dump(mode="json", exclude_none=True)) for part in parts]


def main(model: str, embedder: str) -> None:
    calls: dict[str, Callable[[], Any]] = {
        "chat": partial(ollama.chat, model, MESSAGES, options=OPTIONS),
        "streamed chat": partial(ollama.chat, model, MESSAGES, options=OPTIONS, stream=True),
        "generate": partial(ollama.generate, model, PROMPT, options=OPTIONS),
        "streamed generate": partial(ollama.generate, model, PROMPT, options=OPTIONS, stream=True),
        "embed": partial(ollama.embed, embedder, [PROMPT, "Red"]),
        "list": ollama.list,
        "ps": ollama.ps,
        "show": partial(ollama.show, model),
        "absent": partial(ollama.chat, "absent", MESSAGES),
    }
    print(json.dumps({name: run(call) for name, call in calls.items()}))


if __name__ == "__main__":
    main(*sys.argv[1:])
