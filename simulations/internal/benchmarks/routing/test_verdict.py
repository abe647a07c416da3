"""Tests how a race is measured and judged."""

import unittest
from dataclasses import replace

from benchmarks.routing.loads import LOADS
from benchmarks.routing.results import Figures, Run, summarize
from benchmarks.routing.verdict import find_gaps, find_shortfalls, find_unfairness

RIVAL = Figures(hit_rate=0.5, duration=10, ttft_p99=4, requests=100, errors=0, unfinished=0)
SLOW = replace(RIVAL, duration=30, ttft_p99=20)


def race(rhumb: Figures, load: str = "hot") -> Run:
    return Run(
        load=load,
        seed=1,
        pods=8,
        seconds=200,
        speed=1,
        routers={"rhumb": rhumb, "previous": SLOW, "smg": RIVAL, "nginx": SLOW},
        load_average=1,
        cpu_busy=0.5,
        cores={},
        late_p99=0.01,
        missing_tokens=0,
    )


class VerdictTest(unittest.TestCase):
    def test_bounds_of_a_load(self) -> None:
        self.assertFalse(list(find_shortfalls([race(replace(RIVAL, duration=10.5, ttft_p99=5))])))
        for worse in (replace(RIVAL, duration=10.6), replace(RIVAL, ttft_p99=5.1), replace(RIVAL, errors=1)):
            self.assertEqual(len(list(find_shortfalls([race(worse)]))), 1, worse)

    def test_a_tie_on_all_loads_is_not_enough(self) -> None:
        runs = [race(RIVAL, load) for load in LOADS]
        (shortfall,) = find_shortfalls(runs)
        self.assertIn("1.000 times smg's", shortfall)
        runs[0] = race(replace(RIVAL, duration=6.5), runs[0].load)
        self.assertFalse(list(find_shortfalls(runs)))

    def test_bound_against_the_previous_release(self) -> None:
        def judge(duration: float) -> list[str]:
            routers = {"rhumb": replace(RIVAL, duration=duration), "previous": RIVAL}
            return list(find_shortfalls([replace(race(RIVAL, load), routers=routers) for load in LOADS]))

        self.assertFalse(judge(10.2))
        (shortfall,) = judge(10.4)
        self.assertIn("1.040 times previous's", shortfall)

    def test_what_did_not_run_is_named(self) -> None:
        gaps = " ".join(find_gaps([race(RIVAL)]))
        self.assertIn("agents", gaps)
        self.assertIn("dynamo", gaps)
        self.assertNotIn("smg", gaps)

    def test_unfair_runs(self) -> None:
        fair = race(RIVAL)
        self.assertFalse(list(find_unfairness(fair)))
        for run in (replace(fair, cpu_busy=0.95), replace(fair, late_p99=0.5), replace(fair, missing_tokens=1)):
            self.assertTrue(list(find_unfairness(run)), run)

    def test_figures_are_in_the_engines_time_and_omit_the_warm_up(self) -> None:
        served = {"due": 30, "ttft": 1, "duration": 2, "prompt_tokens": 8, "cached_tokens": 2}
        requests = [
            {**served, "error": "", "unfinished": False, "due": 20, "duration": 99},
            {**served, "error": "", "unfinished": False},
            {**served, "error": "", "unfinished": True, "duration": 6},
            {**served, "error": "status 503", "unfinished": False},
        ]
        want = Figures(hit_rate=0.25, duration=8, ttft_p99=2, requests=3, errors=1, unfinished=1)
        self.assertEqual(summarize("rhumb", requests, seconds=200, speed=2), want)
