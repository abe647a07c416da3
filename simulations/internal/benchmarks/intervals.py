"""Estimates a ratio from paired repeats: its geometric mean, and a 95% interval by Student's t on the logarithms."""

import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from statistics import geometric_mean, stdev

LEGEND = "A ratio is a geometric mean of paired repeats, with its 95% interval in parentheses."

# The 97.5th percentile of Student's t, by degrees of freedom. Between two entries, the wider one applies.
STUDENT_T = {
    **dict(enumerate([12.706, 4.303, 3.182, 2.776, 2.571, 2.447, 2.365, 2.306, 2.262, 2.228], start=1)),
    **{12: 2.179, 15: 2.131, 20: 2.086, 30: 2.042, 60: 2.000},
}


@dataclass(frozen=True)
class Ratio:
    mean: float
    repeats: tuple[float, ...] = ()  # empty if they allow no interval

    @property
    def interval(self) -> tuple[float, float] | None:
        count = len(self.repeats)
        if count < 2:
            return None
        t = STUDENT_T[max(freedom for freedom in STUDENT_T if freedom < count)]
        factor = math.exp(t * stdev(map(math.log, self.repeats)) / math.sqrt(count))
        return self.mean / factor, self.mean * factor

    def __format__(self, spec: str) -> str:
        """Applies spec, which is .2f by default, to each number."""
        if math.isnan(self.mean):
            return "–"
        spec = spec or ".2f"
        if interval := self.interval:
            return f"{self.mean:{spec}} ({interval[0]:{spec}} to {interval[1]:{spec}})"
        return f"{self.mean:{spec}} ({'one run, ' if self.repeats else ''}no interval)"

    def __str__(self) -> str:
        return format(self)


def paired(pairs: Iterable[tuple[float, float]]) -> Ratio:
    """Takes each repeat's figure and reference. The mean is NaN if a figure is NaN or a reference is zero."""
    repeats = tuple(own / reference if reference else math.nan for own, reference in pairs)
    if not repeats or any(map(math.isnan, repeats)):
        return Ratio(math.nan)
    if 0 in repeats:
        return Ratio(0)
    # Unlike exp(log(x)), this is exact for one repeat, so a ratio that equals its bound meets it.
    return Ratio(repeats[0] * geometric_mean(repeat / repeats[0] for repeat in repeats), repeats)


def overall(ratios: Sequence[Ratio]) -> Ratio:
    """Returns the geometric mean over loads, whose repeats must be in the order of their seeds.

    Loads with the same seed can share requests, so all loads of a seed count as one repeat. There is no interval if
    the loads were repeated unequally often.
    """
    mean = paired((ratio.mean, 1) for ratio in ratios).mean
    if len({len(ratio.repeats) for ratio in ratios}) > 1:
        return Ratio(mean)
    return Ratio(mean, tuple(map(geometric_mean, zip(*(ratio.repeats for ratio in ratios), strict=True))))
