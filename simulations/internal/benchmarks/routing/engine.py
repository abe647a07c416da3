"""Describes the simulated engine, which is timed like a 32B model on two H100s.

Sizes are in words and times in seconds. A word is one token to the mocker, and stands for several real ones.
"""

import itertools
import string

MODEL = "m"
TOKENS_PER_WORD = 8
VOCABULARY = ["".join(letters) for letters in itertools.product(string.ascii_lowercase[:16], repeat=3)]
WORD_BYTES = 4  # with its space

CACHE_WORDS = 320_000 // TOKENS_PER_WORD
BLOCK_WORDS = 16
BLOCKS = CACHE_WORDS // BLOCK_WORDS
CHUNK_WORDS = 8192 // TOKENS_PER_WORD
CONTEXT_WORDS = 131_072 // TOKENS_PER_WORD
SEQUENCES = 256

PREFILL_SECONDS = TOKENS_PER_WORD / 16_000  # for each word that is not cached
EMPTY_STEP_SECONDS = TOKENS_PER_WORD * 0.014  # a decode step with an empty KV cache
FULL_STEP_SECONDS = TOKENS_PER_WORD * 0.030
