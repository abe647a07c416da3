"""Checks that the verdict finds a slower proxy, and does not depend on where batches end."""

import unittest

from benchmarks.parity.report import (
    CANDIDATE,
    PREVIOUS,
    REFERENCE,
    RUN_SECONDS,
    Request,
    shortfalls,
    summarize,
    table,
    windows,
)
from benchmarks.parity.rows import ROWS


def batches(seconds: float, delay: float = 0) -> list[Request]:
    count = int((RUN_SECONDS - delay) / seconds)
    return [Request(delay + n * seconds, delay + (n + 1) * seconds) for n in range(count)] * 64


def verdict(candidate: list[Request], row: str = "generate") -> list[str]:
    return list(shortfalls({REFERENCE: batches(4), CANDIDATE: candidate}, ROWS[row].min_cold_ratio))


class TestReport(unittest.TestCase):
    def test_batch_at_the_edge_of_a_window(self) -> None:
        for seconds in (3.99, 4.01):
            for edges in windows().values():
                self.assertAlmostEqual(summarize(batches(seconds), edges).throughput, 64 / seconds)

    def test_threshold(self) -> None:
        self.assertEqual(verdict(batches(4.2)), [])
        self.assertEqual(len(verdict(batches(4.25))), len(windows()))

    def test_slow_start(self) -> None:
        self.assertEqual(verdict(batches(4, delay=2)), ["first 20 s: throughput is 0.900 of NGINX's, below 0.95"])

    def test_only_batching_may_start_slowly(self) -> None:
        passing = [row for row in ROWS if not verdict(batches(4, delay=1.2), row)]
        self.assertEqual(passing, ["batching"])

    def test_thresholds_of_batching(self) -> None:
        self.assertEqual(verdict(batches(4, delay=1.8), "batching"), [])
        late = verdict(batches(4, delay=2.2), "batching")
        self.assertEqual(late, ["first 20 s: throughput is 0.890 of NGINX's, below 0.90"])
        slow = verdict(batches(4.25), "batching")
        self.assertEqual(slow, ["steady: throughput is 0.941 of NGINX's, below 0.95"])

    def test_failure_at_the_end(self) -> None:
        requests = [*batches(4), Request(0, RUN_SECONDS, "no response")]
        self.assertEqual(verdict(requests), ["steady: 1 requests failed, against 0 with NGINX"])

    def test_longer_run_is_judged_to_its_end(self) -> None:
        reference = [Request(second, second + 1) for second in range(100)]
        runs = {REFERENCE: reference, CANDIDATE: reference[:80]}
        self.assertEqual(list(shortfalls(runs)), [])
        late = list(shortfalls(runs, run_seconds=100))
        self.assertEqual(late, ["steady: throughput is 0.800 of NGINX's, below 0.95"])

    def test_nothing_served(self) -> None:
        self.assertEqual(len(list(shortfalls({REFERENCE: [], CANDIDATE: []}))), len(windows()))

    def test_table(self) -> None:
        runs = {REFERENCE: batches(4), CANDIDATE: batches(2), PREVIOUS: [Request(0, 30, "429")]}
        text = table({"row": runs}, [CANDIDATE, PREVIOUS], {"row": RUN_SECONDS})
        self.assertIn("| `row` | Steady | 16.0 | 0 | 2.00 (0.00) | 0 (1) | 0.50 (–) | 0.50 (–) |", text)
