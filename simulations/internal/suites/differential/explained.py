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
        named = re.fullmatch(self.comparisons, comparison)
        return bool(named) and all(re.search(pattern, json.dumps(result)) for pattern in self.required)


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
        "The gateway gives each tenant its own sequence IDs, which Triton's errors quote.",
        r"triton-.*/gateway/error: sequence without a start",
        (
            r"for sequence \d+ to model 'history' must specify the START flag",
            '"status": "(400|StatusCode.INVALID_ARGUMENT)"',
        ),
    ),
    Explanation(
        "Rhumb breaks a response off after an error event, so that it also fails in a client that skips the event.",
        r"http/.*/generate stream that fails later",
        ('"RemoteProtocolError"', "incomplete chunked read"),
    ),
    Explanation(
        "tritonclient cannot follow redirects. The redirector's error tells it to use the DNS name.",
        r"triton-.*/redirector/infer non-Latin",
        ('"status": "(307|StatusCode.UNIMPLEMENTED)"', "DNS name inference.test"),
    ),
]
