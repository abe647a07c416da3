"""Tests the figures that the suite judges."""

import unittest

from suites.caches.results import LONG_TOKENS, Record, Window, count_moves


class ResultsTest(unittest.TestCase):
    def setUp(self) -> None:
        records = [
            Record(0, 1000, "early", first_token=90, ended=95, cached=1000, region="dublin"),
            Record(50, 1000, "starved"),
            Record(96, 1000, "early", first_token=101, ended=110, cached=1000, region="dublin"),
            Record(150, 3000, "late", first_token=151, ended=160, region="london"),
            Record(150, 100, first_token=152, ended=160, region="london"),
        ]
        self.window = Window(records, 100, 200)

    def test_counts_only_turns_that_end_in_the_window(self) -> None:
        self.assertEqual(self.window.rate(), 0.02)
        self.assertEqual(self.window.rate(without_region="dublin"), 0.01)
        self.assertEqual(self.window.hit_rate(), 0.25)

    def test_an_unanswered_turn_counts_with_its_wait_so_far(self) -> None:
        self.assertEqual(self.window.wait(self.window.turns, 0.5), 5)
        self.assertEqual(self.window.wait(self.window.turns, 1), 150)
        self.assertEqual(self.window.wait(self.window.chats, 1), 2)

    def test_contexts_count_between_turns(self) -> None:
        self.assertEqual(self.window.context_tokens(), 3500)

    def test_only_long_answered_turns_move_a_conversation(self) -> None:
        paths = {"stays": ["london", "london", ""], "returns": ["dublin", "london", "london", "dublin"]}
        records = [Record(0, LONG_TOKENS, name, name, region=region) for name in paths for region in paths[name]]
        records.append(Record(0, LONG_TOKENS - 1, "stays", "stays", region="dublin"))
        self.assertEqual(count_moves(records), [0, 2])
