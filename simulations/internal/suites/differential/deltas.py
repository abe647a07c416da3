"""Makes streams comparable whose events hold varying numbers of tokens.

vLLM puts several tokens in one event whenever its API server falls behind the engine.
"""

from collections import defaultdict
from typing import Any

CONTENT_FIELDS = ("delta", "text", "logprobs")
# These fields of the content are repeated in each event.
REPEATED_FIELDS = ("index", "type")


def join_deltas(value: Any) -> Any:
    """Replaces each stream in a result by its joined content and the events that carry more than content."""
    if isinstance(value, dict):
        return {name: join_deltas(field) for name, field in value.items()}
    if not isinstance(value, list):
        return value
    if not any(map(holder_of_content, value)):
        return list(map(join_deltas, value))

    content: dict[str, str] = defaultdict(str)
    events = []
    for event in value:
        if holder := holder_of_content(event):
            for name in CONTENT_FIELDS:
                collect(holder.pop(name, None), name, content)
            if not holder.get("finish_reason"):
                continue
        if isinstance(event, dict):
            event.pop("sequence_number", None)
        if event != "":  # in a raw stream, an empty line follows each event
            events.append(event)
    return {"content": dict(content), "events": events}


def holder_of_content(event: Any) -> Any:
    """Returns the object in an event of any API that holds new tokens, or None if it is no such event."""
    if not isinstance(event, dict):
        return None
    if event.get("object") in ("chat.completion.chunk", "text_completion") and event["choices"]:
        return event["choices"][0]
    if event.get("type") in ("content_block_delta", "response.output_text.delta"):
        return event
    return None


def collect(value: Any, path: str, content: dict[str, str]) -> None:
    """Appends each string and number in value to the content of its path."""
    if isinstance(value, dict):
        for name, field in value.items():
            if name not in REPEATED_FIELDS:
                collect(field, f"{path}.{name}", content)
    elif isinstance(value, list):
        for item in value:
            collect(item, path, content)
    elif value not in (None, ""):
        content[path] += value if isinstance(value, str) else f"{value} "
