"""Tests that the bounds reject what they should."""

import unittest

from suites.failover.clients import SDK, Request
from suites.failover.verdict import Outcome, misses

OPENAI, TRITON = SDK("openai", ()), SDK("tritonclient", (), retries=False)
SERVED, LATE, FAILED, HUNG = Request(1, 2, 2), Request(1, 17, 17), Request(1, 2, 2, "refused"), Request(1)


class MissesTest(unittest.TestCase):
    def test_defaults(self) -> None:
        for sdk, fault, requests, passes in (
            (OPENAI, "restart", [SERVED, FAILED], False),
            (OPENAI, "crash", [SERVED, LATE], True),
            (OPENAI, "crash", [FAILED, SERVED], True),
            (OPENAI, "crash", [FAILED, FAILED], False),
            (OPENAI, "crash", [SERVED, FAILED], False),
            (OPENAI, "freeze", [SERVED, HUNG], False),
            (OPENAI, "drop", [HUNG, FAILED, SERVED], True),
            (OPENAI, "drop", [HUNG, HUNG, FAILED], False),
            (OPENAI, "drop", [SERVED, LATE], False),
            (TRITON, "restart", [FAILED, SERVED], True),
            (TRITON, "restart", [FAILED, FAILED], False),
            (TRITON, "drop", [HUNG, HUNG, HUNG], True),
        ):
            with self.subTest(sdk=sdk.name, fault=fault, requests=requests):
                outcome = Outcome("client", sdk, False, 1, idle=2, stream=HUNG, requests=requests)
                self.assertEqual(not misses(outcome, fault), passes)

    def test_documented_settings(self) -> None:
        for stream, request, passes in (
            (FAILED, LATE, True),
            (FAILED, HUNG, False),
            (HUNG, SERVED, False),
            (SERVED, SERVED, False),
        ):
            with self.subTest(stream=stream, request=request):
                outcome = Outcome("client", OPENAI, True, 1, idle=2, stream=stream, requests=[request])
                self.assertEqual(not misses(outcome, "drop"), passes)
