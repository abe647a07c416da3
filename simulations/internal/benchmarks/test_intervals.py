"""Tests the intervals of ratios."""

import math
import unittest
from random import Random

from benchmarks.intervals import Ratio, overall, paired


def ratio_of(*repeats: float) -> Ratio:
    return paired((repeat, 1) for repeat in repeats)


def covers(ratio: Ratio, truth: float) -> bool:
    assert ratio.interval
    low, high = ratio.interval
    return low <= truth <= high


class IntervalTest(unittest.TestCase):
    def test_known_values(self) -> None:
        # The logarithms have a standard deviation of ln 2, and 2 ** (4.303 / sqrt(3)) is 5.596.
        self.assertEqual(str(ratio_of(1, 2, 4)), "2.00 (0.36 to 11.19)")
        # The standard error is ln 1.01, and 1.01 ** 12.706 is 1.135.
        self.assertEqual(f"{ratio_of(1.01, 1 / 1.01):.3f}", "1.000 (0.881 to 1.135)")

    def test_pairing_removes_what_a_repeat_has_in_common(self) -> None:
        self.assertEqual(str(paired([(1, 2), (10, 20), (100, 200)])), "0.50 (0.50 to 0.50)")

    def test_one_repeat_has_no_interval(self) -> None:
        self.assertEqual(str(ratio_of(0.56)), "0.56 (one run, no interval)")
        self.assertEqual(str(overall([ratio_of(1), ratio_of(4)])), "2.00 (one run, no interval)")

    def test_figures_without_a_logarithm(self) -> None:
        self.assertEqual(str(ratio_of(1, 0)), "0.00 (no interval)")
        for ratio in (ratio_of(), ratio_of(1, math.nan), paired([(1, 1), (1, 0)])):
            self.assertEqual(str(ratio), "–")

    def test_loads_weigh_the_same_and_their_differences_are_not_chance(self) -> None:
        self.assertEqual(str(overall([ratio_of(1, 1), ratio_of(4, 4)])), "2.00 (2.00 to 2.00)")
        self.assertEqual(str(overall([ratio_of(1, 1, 1), ratio_of(4, 4)])), "2.00 (no interval)")

    def test_coverage(self) -> None:
        random, trials = Random(1), 2000
        for count in (2, 3, 5, 12, 40):
            with self.subTest(count):
                samples = ([0.6 * random.lognormvariate(0, 0.3) for _ in range(count)] for _ in range(trials))
                covered = sum(covers(ratio_of(*sample), 0.6) for sample in samples)
                self.assertAlmostEqual(covered / trials, 0.95, delta=0.015)

    def test_coverage_over_loads_that_share_a_seeds_luck(self) -> None:
        random, trials, covered = Random(2), 2000, 0
        for _ in range(trials):
            seeds = [random.lognormvariate(0, 0.2) for _ in range(3)]
            loads = [ratio_of(*(mean * luck * random.lognormvariate(0, 0.1) for luck in seeds)) for mean in (0.5, 1, 2)]
            covered += covers(overall(loads), 1)
        self.assertAlmostEqual(covered / trials, 0.95, delta=0.015)
