"""The intended differences between an engine and Rhumb."""

import json
import re
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True)
class Explanation:
    reason: str
    comparisons: str  # regular expression for the whole of "client/path/case"
    required: tuple[str, ...]  # regular expressions that must all occur in the JSON of Rhumb's result
    except_for: str = ""  # if set, the results must be equal apart from the fields of this name

    def covers(self, comparison: str, direct: Any, result: Any) -> bool:
        return (
            bool(re.fullmatch(self.comparisons, comparison))
            and all(re.search(pattern, json.dumps(result)) for pattern in self.required)
            and (not self.except_for or without(self.except_for, direct) == without(self.except_for, result))
        )


def without(dropped: str, value: Any) -> Any:
    if isinstance(value, dict):
        return {name: without(dropped, field) for name, field in value.items() if name != dropped}
    if isinstance(value, list):
        return [without(dropped, item) for item in value]
    return value


FOR_ALL_ENGINES = [
    Explanation(
        "Rhumb routes by the model's name and returns its own 404 for an unknown one. llama-server ignores the name.",
        r".*/(error: )?unknown model",
        ('"NotFoundError"', '"model_not_found"|"not_found_error"', "absent"),
    ),
    Explanation(
        "Rhumb serves several models here, so a request must name one.",
        r"http/.*/tokenize without a model",
        ('"status": 400', "must name its model"),
    ),
    Explanation(
        "Rhumb reads the body to route it and rejects malformed JSON with its own 400.",
        r"http/.*/error: truncated JSON",
        ('"status": 400', '"invalid_request_error"', "truncated"),
    ),
    Explanation(
        "Rhumb decompresses requests, so gzip works. The engines reject it.",
        r"http/.*/error: gzip chat",
        ('"status": 200', '"completion_tokens": 2'),
    ),
    Explanation(
        "The engines' admin routes are closed.",
        r".*/admin route",
        ('"status": "?(404|StatusCode.UNIMPLEMENTED)',),
    ),
]

EXPLANATIONS = [
    *FOR_ALL_ENGINES,
    Explanation(
        "The gateway reports its own name and version, and omits Triton's admin and shared-memory extensions.",
        r"triton-.*/gateway/server metadata",
        ('"name": "rhumb"', '"sequence"', '"binary_tensor_data"', '"model_configuration"'),
    ),
    Explanation(
        "tritonclient cannot follow redirects. The redirector's error tells it to use the DNS name.",
        r"triton-.*/redirector/infer non-Latin",
        ('"status": "(307|StatusCode.UNIMPLEMENTED)"', "DNS name inference.test"),
    ),
]

VLLM_EXPLANATIONS = [
    *FOR_ALL_ENGINES,
    Explanation(
        "Rhumb asks vLLM for token counts in every stream, and removes the usage event if the client did not ask for"
        " it. vLLM puts system_fingerprint only in that event.",
        r".*",
        ('"chat.completion|"text_completion',),
        except_for="system_fingerprint",
    ),
]
