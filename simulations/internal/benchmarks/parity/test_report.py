"""Checks that the verdict finds a slower proxy, and does not depend on where batches end."""

import unittest

from benchmarks.parity.__main__ import judge
from benchmarks.parity.report import (
    CANDIDATE,
    PREVIOUS,
    REFERENCE,
    RUN_SECONDS,
    Request,
    Runs,
    goal_table,
    shortfalls,
    summarize,
    table,
    windows,
)
from benchmarks.parity.rows import ROWS


def batches(seconds: float, delay: float = 0) -> list[Request]:
    count = int((RUN_SECONDS - delay) / seconds)
    return [Request(delay + n * seconds, delay + (n + 1) * seconds) for n in range(count)] * 64


def rounds_of(*candidates: list[Request]) -> list[Runs]:
    return [{REFERENCE: batches(4), CANDIDATE: candidate} for candidate in candidates]


def verdict(candidate: list[Request], row: str = "generate") -> list[str]:
    return list(shortfalls(rounds_of(candidate), ROWS[row].min_cold_ratio))


class TestReport(unittest.TestCase):
    def test_batch_at_the_edge_of_a_window(self) -> None:
        for seconds in (3.99, 4.01):
            for edges in windows().values():
                self.assertAlmostEqual(summarize(batches(seconds), edges).throughput, 64 / seconds)

    def test_threshold(self) -> None:
        self.assertEqual(verdict(batches(4.2)), [])
        self.assertEqual(len(verdict(batches(4.25))), len(windows()))

    def test_slow_start(self) -> None:
        (shortfall,) = verdict(batches(4, delay=2))
        self.assertEqual(shortfall, "first 20 s: throughput is 0.900 (one run, no interval) of NGINX's, below 0.95")

    def test_only_batching_may_start_slowly(self) -> None:
        passing = [row for row in ROWS if not verdict(batches(4, delay=1.2), row)]
        self.assertEqual(passing, ["batching"])

    def test_thresholds_of_batching(self) -> None:
        self.assertEqual(verdict(batches(4, delay=1.8), "batching"), [])
        late = verdict(batches(4, delay=2.2), "batching")
        self.assertEqual(late, ["first 20 s: throughput is 0.890 (one run, no interval) of NGINX's, below 0.90"])
        slow = verdict(batches(4.25), "batching")
        self.assertEqual(slow, ["steady: throughput is 0.941 (one run, no interval) of NGINX's, below 0.95"])

    def test_failure_at_the_end(self) -> None:
        requests = [*batches(4), Request(0, RUN_SECONDS, "no response")]
        self.assertEqual(verdict(requests), ["steady: 1 requests failed, against 0 with NGINX"])

    def test_longer_run_is_judged_to_its_end(self) -> None:
        reference = [Request(second, second + 1) for second in range(100)]
        runs = {REFERENCE: reference, CANDIDATE: reference[:80]}
        self.assertEqual(list(shortfalls([runs])), [])
        late = list(shortfalls([runs], run_seconds=100))
        self.assertEqual(late, ["steady: throughput is 0.800 (one run, no interval) of NGINX's, below 0.95"])

    def test_nothing_served(self) -> None:
        self.assertEqual(
            len(list(shortfalls([*rounds_of(batches(4)), {REFERENCE: [], CANDIDATE: []}]))), len(windows())
        )

    def test_rounds_are_judged_together(self) -> None:
        row = ROWS["generate"]
        self.assertEqual(judge(row, rounds_of(batches(4.4), batches(4), batches(4))), [])
        slow = rounds_of(batches(4.4), batches(4.4), batches(4))
        self.assertRegex(judge(row, slow)[0], r"throughput is 0.938 \(0.8\d\d to 1.0\d\d\)")
        self.assertEqual(judge(ROWS["millisecond"], slow), [])
        self.assertEqual(len(judge(row, rounds_of(batches(4), []))), len(windows()))
        self.assertEqual(len(judge(row, rounds_of(batches(4), [*batches(4), Request(0, 1, "503")]))), 1)

    def test_goals_are_judged_over_the_rounds(self) -> None:
        row = ROWS["job"]
        self.assertEqual(judge(row, rounds_of([Request(0, 43)], [Request(0, 40)])), [])
        self.assertEqual(judge(row, rounds_of([Request(0, 40, "503")], [Request(0, 40)])), ["Failures"])
        slow = rounds_of([Request(0, 40)], [Request(0, 80)], [Request(0, 160)])
        self.assertEqual(judge(row, slow), ["Seconds"])
        text = goal_table([("job", goal, slow) for goal in row.goals], [REFERENCE, CANDIDATE])
        self.assertIn("| 0.0 | 0.0 |", text)
        self.assertIn("| 40.0 | 93.3: 2.00 (0.36 to 11.19) |", text)

    def test_table(self) -> None:
        rounds = [{**runs, PREVIOUS: [Request(0, 30, "429")]} for runs in rounds_of(batches(4), batches(2), batches(1))]
        text = table({"row": rounds}, [CANDIDATE, PREVIOUS], {"row": RUN_SECONDS})
        halved = "0.50 (0.09 to 2.80)"
        self.assertIn(f"| `row` | Steady | rhumb | 16.0 | 0 | 2.00 (0.36 to 11.19) | 0 | {halved} | {halved} |", text)
        self.assertIn("| `row` | Steady | previous | 16.0 | 0 | 0.00 (no interval) | 3 | – | – |", text)
