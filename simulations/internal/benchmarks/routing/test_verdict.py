"""Tests how a race is measured, judged and reported."""

import tempfile
import unittest
from dataclasses import replace
from pathlib import Path

from benchmarks.routing import report, verdict
from benchmarks.routing.__main__ import read_runs
from benchmarks.routing.loads import LOADS
from benchmarks.routing.results import Figures, Run, summarize

RIVAL = Figures(hit_rate=0.5, duration=10, ttft_p50=1, ttft_p90=2, ttft_p99=4, requests=100, errors=0, unfinished=0)
SLOW = replace(RIVAL, duration=30, ttft_p99=20)


def race(rhumb: Figures, load: str = "hot", seed: int = 1, others: dict[str, Figures] | None = None) -> Run:
    return Run(
        load=load,
        seed=seed,
        pods=8,
        seconds=200,
        speed=1,
        routers={"rhumb": rhumb} | (others or {"previous": SLOW, "smg": RIVAL, "nginx": SLOW}),
        load_average=1,
        cpu_busy=0.5,
        cores={},
        late_p99=0.01,
        missing_tokens=0,
    )


def repeat(*seeds: Figures, others: dict[str, Figures] | None = None) -> list[Run]:
    return [race(rhumb, seed=seed, others=others) for seed, rhumb in enumerate(seeds)]


def tail(seconds: float) -> Figures:
    return replace(RIVAL, ttft_p99=seconds)


def race_tails(seconds: float) -> list[Run]:
    """Each load's better rival has a p99 of 4 s in the geometric mean. The other has 6 s, but wins one seed."""
    runs = []
    for load in verdict.TAIL_LOADS:
        better, worse = ("smg", "vllm-router") if load == "agents" else ("vllm-router", "smg")
        for seed, erratic in enumerate((2, 18)):
            runs.append(race(tail(seconds), load, seed, {better: tail(4), worse: tail(erratic)}))
    return runs


def shortfalls(runs: list[Run]) -> list[str]:
    return list(verdict.find_shortfalls(verdict.group(runs)))


def gaps(runs: list[Run]) -> str:
    return "\n".join(verdict.find_gaps(verdict.group(runs)))


class VerdictTest(unittest.TestCase):
    def test_bounds_of_a_load(self) -> None:
        self.assertFalse(shortfalls([race(replace(RIVAL, duration=10.5, ttft_p99=5))]))
        for worse in (replace(RIVAL, duration=10.6), tail(5.1), replace(RIVAL, errors=1)):
            self.assertEqual(len(shortfalls([race(worse)])), 1, worse)

    def test_a_load_is_judged_over_its_seeds(self) -> None:
        self.assertFalse(shortfalls(repeat(tail(8), tail(3))))
        (shortfall,) = shortfalls(repeat(tail(4), tail(8), tail(16)))
        self.assertIn("2.000 (0.357 to 11.192) times smg's", shortfall)
        (shortfall,) = shortfalls(repeat(RIVAL, replace(RIVAL, errors=1), RIVAL))
        self.assertIn("failed 1 requests", shortfall)

    def test_only_runs_with_both_routers_are_compared(self) -> None:
        self.assertFalse(shortfalls([race(RIVAL), race(SLOW, seed=2, others={"nginx": SLOW})]))

    def test_a_tie_on_all_loads_is_not_enough(self) -> None:
        runs = [race(RIVAL, load, seed) for load in LOADS for seed in (1, 2)]
        (shortfall,) = shortfalls(runs)
        self.assertIn("1.000 (1.000 to 1.000) times smg's", shortfall)
        runs[0] = race(replace(RIVAL, duration=4.2), runs[0].load)
        self.assertFalse(shortfalls(runs))

    def test_durations_against_the_previous_release(self) -> None:
        def judge(duration: float) -> list[str]:
            rhumb = replace(RIVAL, duration=duration)
            return shortfalls([race(rhumb, load, others={"previous": RIVAL}) for load in LOADS])

        self.assertFalse(judge(10.2))
        (shortfall,) = judge(10.4)
        self.assertIn("1.040 (one run, no interval) times previous's", shortfall)

    def test_tail_against_the_previous_release(self) -> None:
        others = {"previous": RIVAL}
        self.assertFalse(shortfalls(repeat(tail(4), tail(5), tail(6), others=others)))
        steady = repeat(tail(4.3), tail(4.4), tail(4.5), others=others)
        (shortfall,) = shortfalls(steady)
        self.assertIn("times previous's", shortfall)
        self.assertNotIn("two seeds", gaps(steady))
        self.assertFalse(shortfalls(steady[:1]))
        self.assertIn("two seeds", gaps(steady[:1]))

    def test_tail_against_the_better_rival_of_each_load(self) -> None:
        self.assertFalse(shortfalls(race_tails(2)))
        (shortfall,) = shortfalls(race_tails(2.04))
        self.assertIn(f"0.510 (0.510 to 0.510) times {verdict.TAIL_LABEL}", shortfall)

    def test_tail_needs_its_three_loads(self) -> None:
        runs = race_tails(3)
        self.assertNotIn(verdict.TAIL_LABEL, gaps(runs))
        self.assertFalse(shortfalls(runs[2:]))
        self.assertIn(verdict.TAIL_LABEL, gaps(runs[2:]))

    def test_what_did_not_run_is_named(self) -> None:
        text = gaps([race(RIVAL)])
        self.assertIn("left out: agents", text)
        self.assertIn("against dynamo", text)
        self.assertNotIn("against smg", text)

    def test_unfair_runs(self) -> None:
        fair = race(RIVAL)
        self.assertFalse(list(verdict.find_unfairness(fair)))
        for run in (replace(fair, cpu_busy=0.95), replace(fair, late_p99=0.5), replace(fair, missing_tokens=1)):
            self.assertTrue(list(verdict.find_unfairness(run)), run)

    def test_figures_are_in_the_engines_time_and_omit_the_warm_up(self) -> None:
        served = {"due": 30, "ttft": 1, "duration": 2, "prompt_tokens": 8, "cached_tokens": 2}
        requests = [
            {**served, "error": "", "unfinished": False, "due": 20, "duration": 99},
            {**served, "error": "", "unfinished": False},
            {**served, "error": "", "unfinished": True, "duration": 6},
            {**served, "error": "status 503", "unfinished": False},
        ]
        want = Figures(
            hit_rate=0.25, duration=8, ttft_p50=2, ttft_p90=2, ttft_p99=2, requests=3, errors=1, unfinished=1
        )
        self.assertEqual(summarize("rhumb", requests, seconds=200, speed=2), want)

    def test_percentiles_of_the_first_token(self) -> None:
        served = {"due": 99, "duration": 1, "prompt_tokens": 1, "cached_tokens": 0, "error": "", "unfinished": False}
        figures = summarize("rhumb", [served | {"ttft": ttft} for ttft in range(101)], seconds=200, speed=1)
        self.assertEqual((figures.ttft_p50, figures.ttft_p90, figures.ttft_p99), (50, 90, 99))


class ReportTest(unittest.TestCase):
    def test_load(self) -> None:
        runs = repeat(tail(4), tail(8), tail(16))
        runs[1] = replace(runs[1], cpu_busy=0.9)
        text = report.format_load(*verdict.group(runs))
        self.assertIn("| rhumb | 3 | 50.0 | 10.00 | 1.00 | 2.00 | 8.00 | 300 | 0 | 0 |", text)
        self.assertIn("| rhumb | smg | 1.00 (1.00 to 1.00) | 2.00 (0.36 to 11.19) |", text)
        self.assertIn("| rhumb | previous | 0.33 (0.33 to 0.33) | 0.40 (0.07 to 2.24) |", text)
        self.assertIn("Unfair seeds: 1.", text)
        self.assertNotIn(verdict.TAIL_LABEL, text)

    def test_summary(self) -> None:
        runs = race_tails(2)
        runs += [replace(run, load="hot", routers=run.routers | {"rhumb": tail(32)}) for run in runs[:2]]
        _, _, every_load, tail_loads = report.format_summary(verdict.group(runs)).split("###")
        self.assertIn(f"| {verdict.TAIL_LABEL} | 1.00 (1.00 to 1.00) | 1.00 (1.00 to 1.00) |", every_load)
        self.assertIn(f"| {verdict.TAIL_LABEL} | 1.00 (1.00 to 1.00) | 0.50 (0.50 to 0.50) |", tail_loads)

    def test_files(self) -> None:
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        runs = repeat(RIVAL, SLOW)
        for run in (*runs, replace(runs[0], seed=2, pods=4)):
            run.save(folder)
        first, second, smaller = (folder / f"hot-{seed}.json" for seed in range(3))
        self.assertEqual(read_runs([first, second]), runs)
        with self.assertRaisesRegex(SystemExit, "second run of hot with seed 0"):
            read_runs([first, second, first])
        with self.assertRaisesRegex(SystemExit, "does not repeat hot-0"):
            read_runs([first, smaller])
