"""The duration of a step that computes nothing."""

import os
from collections.abc import Iterable
from dataclasses import dataclass, fields
from typing import Self


@dataclass(frozen=True)
class Pace:
    """Seconds for each unit of work."""

    step: float
    sequence: float
    token: float
    context: float  # for each earlier token of a sequence that decodes
    pair: float  # for each prompt token, times its position

    @classmethod
    def from_environment(cls) -> Self:
        """Reads PLAINCPU_STEP_SECONDS, PLAINCPU_SEQUENCE_SECONDS and so on. Each is 0 by default."""
        return cls(*(float(os.environ.get(f"PLAINCPU_{field.name.upper()}_SECONDS", 0)) for field in fields(cls)))

    def seconds(self, spans: Iterable[range]) -> float:
        """Returns the duration of a step that computes the tokens at these positions of its sequences."""
        total = self.step
        for span in spans:
            total += self.sequence + self.token * len(span)
            if len(span) == 1:
                total += self.context * span.start
            else:
                total += self.pair * len(span) * (span.start + span.stop) / 2
        return total
