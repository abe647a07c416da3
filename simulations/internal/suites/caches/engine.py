"""Describes a pod of the suite, which is sized and timed like Qwen3-Coder-30B-A3B FP8 on two H100s.

A word of a prompt is one token. To save CPU time, a word of a reply stands for several, and takes as long as they do.
"""

from benchmarks.routing.engine import TOKENS_PER_WORD

PODS = 2  # of a region
BLOCK_TOKENS = 512
BLOCKS = 4369
REGION_TOKENS = PODS * BLOCKS * BLOCK_TOKENS
CHUNK_TOKENS = 8192
CONTEXT_TOKENS = 262_144
SEQUENCES = 256

SECONDS = {
    "STEP": TOKENS_PER_WORD * 3e-3,
    "SEQUENCE": TOKENS_PER_WORD * 1e-4,
    "CONTEXT": TOKENS_PER_WORD * 23e-9,
    "TOKEN": 10e-6,
    "PAIR": 0.42e-9,
}


def pace(speed: float) -> dict[str, str]:
    """Returns the environment that plaincpu.pace reads."""
    return {f"PLAINCPU_{name}_SECONDS": str(seconds / speed) for name, seconds in SECONDS.items()}
