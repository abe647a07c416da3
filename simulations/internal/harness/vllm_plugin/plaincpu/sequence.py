"""The worker's copy of a request's state."""

from dataclasses import dataclass
from typing import Any

import torch


@dataclass
class Sequence:
    name: str
    tokens: list[int]  # the prompt, then the output
    prompt_length: int
    blocks: list[int]  # of the KV cache, as the scheduler assigned them
    params: Any  # vLLM's SamplingParams, or None for an embedding
    random: torch.Generator
    start: int  # the current step computes tokens[start:end]
    end: int = 0
    color: str | None = None  # of the prompt's image

    @property
    def needs_token(self) -> bool:
        """Reports whether the step reaches the last token. It does not if more of the prompt is to come."""
        return self.end == len(self.tokens)
