"""Parses the values of the benchmarks' flags."""

import argparse
import math
from collections.abc import Callable, Collection


def positive(text: str) -> int:
    if not text.isdecimal() or int(text) < 1:
        raise argparse.ArgumentTypeError(f"{text!r} is not a positive integer")
    return int(text)


def positive_number(text: str) -> float:
    if not 0 < float(text) < math.inf:
        raise argparse.ArgumentTypeError(f"{text!r} is not a positive number")
    return float(text)


def list_of(choices: Collection[str]) -> Callable[[str], list[str]]:
    """Returns a parser of choices that are separated by commas."""

    def parse(text: str) -> list[str]:
        names = list(dict.fromkeys(text.split(",")))
        for name in names:
            if name not in choices:
                raise argparse.ArgumentTypeError(f"{name!r} must be one of {', '.join(choices)}")
        return names

    return parse
