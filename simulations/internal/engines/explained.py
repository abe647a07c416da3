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

    def covers(self, comparison: str, result: Any) -> bool:
        return bool(re.fullmatch(self.comparisons, comparison)) and all(
            re.search(pattern, json.dumps(result)) for pattern in self.required
        )


EXPLANATIONS = [
    Explanation(
        "llama-server ignores the model's name. Rhumb routes by it and returns 404 for an unknown one.",
        r".*/unknown model",
        ('"NotFoundError"', '"model_not_found"|"not_found_error"', "absent"),
    ),
    Explanation(
        "Rhumb serves several models here, so a request must name one.",
        r"http/.*/tokenize without a model",
        ('"status": 400', "must name its model"),
    ),
    Explanation(
        "Rhumb reads the body to route it and rejects malformed JSON with 400. llama-server returns 500.",
        r"http/.*/error: truncated JSON",
        ('"status": 400', '"invalid_request_error"', "truncated"),
    ),
    Explanation(
        "Rhumb decompresses requests, so gzip works. This build of llama-server returns 415.",
        r"http/.*/error: gzip chat",
        ('"status": 200', '"completion_tokens": 2'),
    ),
    Explanation(
        "The engines' admin routes are closed.",
        r".*/admin route",
        ('"status": "?(404|StatusCode.UNIMPLEMENTED)',),
    ),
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
