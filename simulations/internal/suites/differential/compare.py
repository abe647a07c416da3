"""Compares the result of a case through Rhumb with its direct result."""

import json
import re
from typing import Any

CLOCK_FIELD = re.compile(r"created|(created|completed)_at|(prompt|predicted)_(ms|per_token_ms|per_second)")
ID_FIELDS = {"id", "item_id", "message"}
# The first form is a response ID that Rhumb has sealed, so that only the creator's key can use it.
# The last is one that vLLM quotes in an error message.
RANDOM_ID = re.compile(r"(?<=^resp_)r1[\w-]{64,}$|[A-Za-z0-9]{32}$|[0-9a-f]{16}$|(?<='resp_)[0-9a-f]{16}")


def normalize(result: Any) -> Any:
    """Masks clock readings, and numbers random IDs so that an ID that changes within a stream still shows."""
    ids: dict[str, str] = {}

    def visit(value: Any, field: str) -> Any:
        if isinstance(value, dict):
            return {name: visit(value[name], name) for name in sorted(value)}
        if isinstance(value, list):
            return [visit(item, field) for item in value]
        if isinstance(value, int | float) and CLOCK_FIELD.fullmatch(field):
            return "<time>"
        if isinstance(value, str) and field in ID_FIELDS:
            return RANDOM_ID.sub(lambda match: ids.setdefault(match[0], f"<id {len(ids)}>"), value)
        return value

    return visit(result, "")


def abbreviate(value: Any) -> str:
    text = json.dumps(value, ensure_ascii=False)
    return text if len(text) <= 500 else f"{text[:250]} ... {text[-250:]}"


def describe_difference(direct: Any, rhumb: Any, place: str = "result") -> str:
    """Describes the first place at which two unequal values differ."""
    keys: list[Any] = []
    if isinstance(direct, dict) and isinstance(rhumb, dict) and direct.keys() == rhumb.keys():
        keys = [] if "class" in direct else list(direct)  # errors are shown whole
    elif isinstance(direct, list) and isinstance(rhumb, list) and len(direct) == len(rhumb):
        keys = list(range(len(direct)))
    for key in keys:
        if direct[key] != rhumb[key]:
            return describe_difference(direct[key], rhumb[key], f"{place}.{key}")
    return f"    at {place}\n    direct: {abbreviate(direct)}\n    Rhumb:  {abbreviate(rhumb)}"


def is_valid_baseline(case: str, result: dict[str, Any]) -> bool:
    """Reports whether a direct result is what its case intends. A broken case fails equally on every path."""
    return "status" in result.get("error", {}) if case.startswith("error") else "value" in result
