"""Chooses tokens. It honors temperature, seed, min_tokens and grammars, but no penalties, top-k, top-p or bias."""

from typing import Any

import numpy as np
import torch
from torch import Tensor

from plaincpu.sequence import Sequence

GREEDY_BELOW = 1e-5


def choose(sequence: Sequence, logits: Tensor, grammar: Any) -> int:
    """Returns the next token. grammar is the scheduler's GrammarOutput, or None."""
    params = sequence.params
    logits = logits.clone()
    if grammar and sequence.name in grammar.structured_output_request_ids:
        mask = np.array(grammar.grammar_bitmask[grammar.structured_output_request_ids.index(sequence.name)])
        allowed = np.unpackbits(mask.view(np.uint8), bitorder="little")[: len(logits)]
        logits[torch.from_numpy(allowed == 0)] = -torch.inf
    if len(sequence.tokens) - sequence.prompt_length < params.min_tokens:
        logits[list(params.all_stop_token_ids)] = -torch.inf
    if params.temperature < GREEDY_BELOW:
        return int(logits.argmax())
    return int(torch.multinomial((logits / params.temperature).softmax(0), 1, generator=sequence.random))


def top_logprobs(logits: Tensor, chosen: list[int], count: int) -> tuple[Tensor, Tensor, Tensor]:
    """Returns, for each row, the chosen token and the likeliest ones, their logprobs, and the rank of the chosen."""
    logprobs = logits.log_softmax(-1)
    tokens = torch.cat([torch.tensor(chosen)[:, None], logprobs.topk(count).indices], 1)
    selected = logprobs.gather(1, tokens)
    return tokens.int(), selected, (logprobs >= selected[:, :1]).sum(1)
