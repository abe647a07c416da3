"""Describes what a race adds to its situations: limited links, changes of speed and unstreamed calls."""

import argparse
import re
from dataclasses import dataclass, fields
from typing import NamedTuple, Self

from benchmarks.regions.situations import REGIONS


class Link(NamedTuple):
    rate: str
    loss: str

    @classmethod
    def parse(cls, text: str) -> Self:
        if match := re.fullmatch(r"(\d+[kMG]bit),(\d+(?:\.\d+)?%)", text):
            return cls(*match.groups())
        raise argparse.ArgumentTypeError(f"{text} is not a rate and a loss, like 100Mbit,1%")

    def __str__(self) -> str:
        return f"{self.rate},{self.loss}"


class Slowdown(NamedTuple):
    region: str
    factor: int

    @classmethod
    def parse(cls, text: str) -> Self:
        if match := re.fullmatch(rf"({'|'.join(REGIONS)}),([1-9]\d*)", text):
            return cls(match[1], int(match[2]))
        raise argparse.ArgumentTypeError(f"{text} is not one of {', '.join(REGIONS)} and a whole factor, like us,6")

    def __str__(self) -> str:
        return f"{self.region},{self.factor}"


def parse_share(text: str) -> float:
    if 0 <= (share := float(text)) <= 1:
        return share
    raise argparse.ArgumentTypeError(f"{text} is not a share from 0 to 1")


@dataclass(frozen=True)
class Conditions:
    """The later link and the slowdown begin when the warm-up ends."""

    link: Link | None
    later_link: Link | None
    slowdown: Slowdown | None
    unstreamed: float

    @classmethod
    def from_options(cls, options: argparse.Namespace) -> Self:
        return cls(*(getattr(options, field.name) for field in fields(cls)))

    def __str__(self) -> str:
        return " ".join(f"{name}={value}" for name, value in vars(self).items() if value)
