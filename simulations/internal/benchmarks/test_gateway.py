"""Tests the report of the gateway's cost."""

import unittest

from benchmarks.gateway import REFERENCE, Results, cost_cell


class ReportTest(unittest.TestCase):
    def test_ratios_pair_the_rounds(self) -> None:
        results = Results()
        results.costs[REFERENCE, "chat"] = [40, 30, 50]
        results.costs["rhumb", "chat"] = [40, 60, 200]
        self.assertEqual(cost_cell(results, "rhumb", "chat"), "60: 2.00 (0.36 to 11.19)")
        self.assertEqual(cost_cell(results, REFERENCE, "chat"), "40")
        self.assertEqual(cost_cell(results, "caddy", "chat"), "–")
