"""Tests the verdict and the report of the race across regions."""

import unittest
from dataclasses import replace
from typing import Any

from benchmarks.regions import report, verdict
from benchmarks.regions.loads import LOADS
from benchmarks.regions.results import (
    FLEET,
    FULL,
    GEO,
    PREVIOUS,
    SERVE,
    SMG,
    Figures,
    Run,
    Users,
    share_moved,
    summarize,
)
from benchmarks.regions.situations import SITUATIONS

USUAL = Figures(duration=10, ttft_p50=1, ttft_p99=5, hit_rate=1, away=0, moved=0, requests=900, errors=0, unfinished=0)


def make_run(situation: str, load: str = "agents", seed: int = 1, **fleet: Any) -> Run:
    others = dict.fromkeys((GEO, SMG, SERVE, PREVIOUS), USUAL)
    return Run(situation, load, seed, others | {FLEET: replace(USUAL, **fleet)})


def make_all_runs(**fleet: Any) -> list[Run]:
    return [make_run(name, load, seed, **fleet) for name in SITUATIONS for load in LOADS for seed in range(3)]


def shortfalls(*runs: Run) -> str:
    return "\n".join(verdict.find_shortfalls(list(runs)))


class VerdictTest(unittest.TestCase):
    def test_each_bound(self) -> None:
        cases: list[tuple[str, str, Any, Any]] = [
            ("skew", "duration", 11, 11.1),
            ("skew", "moved", 0.06, 0.061),
            ("skew", "errors", 4, 5),
            ("even", "away", 0.05, 0.051),
            ("even", "ttft_p50", 1.05, 1.06),
            ("overload", "ttft_p99", 5, 5.1),
        ]
        for situation, figure, within, beyond in cases:
            with self.subTest(figure):
                self.assertEqual(shortfalls(make_run(situation, **{figure: within})), "")
                self.assertIn(figure, shortfalls(make_run(situation, **{figure: beyond})))

    def test_the_better_central_router_counts(self) -> None:
        for rival in (SMG, SERVE):
            run = make_run("skew")
            run.routers[rival] = replace(USUAL, duration=9)
            self.assertIn(f"duration against {rival}", shortfalls(run))

    def test_requests_may_leave_when_they_need_to(self) -> None:
        self.assertEqual(shortfalls(make_run("skew", away=0.5), make_run("drain", moved=0.2)), "")

    def test_seeds_are_averaged(self) -> None:
        self.assertEqual(shortfalls(make_run("big", duration=12), make_run("big", seed=2, duration=9)), "")

    def test_a_shortfall_has_its_interval(self) -> None:
        runs = [make_run("big", seed=seed, duration=duration) for seed, duration in enumerate((10, 20, 40))]
        self.assertIn("duration against smg: 2.000 (0.357 to 11.192), want", shortfalls(*runs))
        self.assertIn("duration against smg: 2.000 (one run, no interval), want", shortfalls(runs[1]))

    def test_report_of_ratios(self) -> None:
        runs = [make_run("even", seed=seed, ttft_p99=ttft) for seed, ttft in enumerate((5, 10, 20))]
        runs += [make_run("loss", seed=seed, duration=40) for seed in range(3)]
        runs.append(replace(make_run("skew", duration=99), conditions="link=5Mbit,1%"))
        text = report.format_ratios(verdict.group(runs))
        same = "1.00 (1.00 to 1.00)"
        for router in (SMG, GEO, SERVE, PREVIOUS):
            self.assertIn(f"| even, agents | {router} | {same} | {same} | 2.00 (0.36 to 11.19) |", text)
            self.assertIn(f"| Geometric mean | {router} | 2.00 (2.00 to 2.00) | {same} | 1.41 (0.60 to 3.35) |", text)
        self.assertIn("| skew, agents link=5Mbit,1% | smg | 9.90 (one run, no interval) |", text)

    def test_errors_in_a_loss_may_differ_by_chance(self) -> None:
        for errors, fails in ((70, False), (75, True)):
            run = make_run("loss", errors=errors)
            run.routers[PREVIOUS] = replace(USUAL, errors=50)
            self.assertEqual(bool(shortfalls(run)), fails)

    def test_overall_bounds(self) -> None:
        self.assertEqual(shortfalls(*make_all_runs(duration=9.6, ttft_p99=2.5)), "")
        self.assertIn("overall: duration", shortfalls(*make_all_runs(duration=9.8)))
        self.assertIn("overall: duration against previous", shortfalls(*make_all_runs(duration=10.4)))
        self.assertIn("overall: ttft_p99", shortfalls(*make_all_runs(duration=9.6, ttft_p99=5.1)))

    def test_mixed_load(self) -> None:
        self.assertEqual(shortfalls(make_run("even", "mixed", away=0.3)), "")
        self.assertEqual(shortfalls(make_run("overload", "mixed", duration=11)), "")
        self.assertIn("duration against serve", shortfalls(make_run("drain", "mixed", duration=10.4)))
        self.assertIn("ttft_p99 against smg", shortfalls(make_run("drain", "mixed", ttft_p99=5.1)))
        self.assertIn("mixed: ttft_p99", shortfalls(*make_all_runs(duration=9.6, ttft_p99=2.6)))

    def test_a_few_users_count_against_full(self) -> None:
        def figures(slow: int, **change: Any) -> Figures:
            usual = {"due": 0, "duration": 100, "ttft": 1, "error": "", "unfinished": False, "conversation": ""}
            usual |= {"prompt_tokens": 1, "cached_tokens": 0, "kind": "chats", "home": "eu", "region": "eu"}
            others = [usual | {"home": "us"}] * 2000
            return summarize("", [usual | change] * slow + [usual] * (200 - slow) + others, warm_up=0)

        cases = [(figures(9, duration=120), False), (figures(11, duration=120), True), (figures(11, error="503"), True)]
        for fleet, fails in cases:
            run = Run("skew", "chats", 1, {FLEET: fleet, FULL: figures(0)}, conditions="link=5Mbit,1%")
            self.assertEqual("duration_p95 of chats in eu against full" in shortfalls(run), fails)

    def test_a_class_counts_against_the_slower_of_full_and_serve(self) -> None:
        def figures(duration: float) -> Figures:
            return replace(USUAL, classes={"chats in eu": Users(100, 0, duration, 1, 1, 0)})

        def judge(serve: float) -> str:
            routers = {FLEET: figures(12), FULL: figures(10), SERVE: figures(serve)}
            return shortfalls(*(Run("skew", "chats", seed, routers) for seed in (1, 2)))

        self.assertEqual(judge(11), "")
        self.assertIn("duration of chats in eu against full: 1.200 (1.200 to 1.200)", judge(9))

    def test_missing_runs_are_named(self) -> None:
        runs = make_all_runs()
        self.assertEqual(list(verdict.find_gaps(runs)), [])
        self.assertIn("3 seeds", next(verdict.find_gaps(runs[1:])))
        self.assertIn("overall", next(verdict.find_gaps(runs[3:])))

    def test_unfair_runs(self) -> None:
        run = make_run("even")
        self.assertEqual(list(verdict.find_unfairness(run)), [])
        for unfair in (replace(run, cpu_busy=0.9), replace(run, late_p99=0.2), replace(run, missing_tokens=10)):
            self.assertEqual(len(list(verdict.find_unfairness(unfair))), 1)

    def test_moves_leave_out_the_warm_up_and_failed_turns(self) -> None:
        regions = ("eu", "us", "", "us", "eu")
        turns = [{"due": due, "conversation": "a", "region": region} for due, region in enumerate(regions)]
        self.assertEqual(share_moved(turns, warm_up=2), 0.5)
