"""Writes the files that make Dynamo's mocker behave like the engine of engine.py."""

import json
from pathlib import Path

import numpy

from benchmarks.routing import engine

TOKENS = ["<unk>", "<end>", "system", "user", "assistant", *engine.VOCABULARY]
FILES: dict[str, dict[str, object]] = {
    "tokenizer.json": {
        "version": "1.0",
        "added_tokens": [],
        "pre_tokenizer": {"type": "WhitespaceSplit"},
        "model": {"type": "WordLevel", "vocab": {token: n for n, token in enumerate(TOKENS)}, "unk_token": "<unk>"},
    },
    "tokenizer_config.json": {
        "chat_template": "{% for m in messages %}{{ m.role }} {{ m.content }} {% endfor %}assistant ",
        "bos_token": "<end>",
        "eos_token": "<end>",
    },
    "config.json": {
        "architectures": ["LlamaForCausalLM"],
        "model_type": "llama",
        "bos_token_id": TOKENS.index("<end>"),
        "eos_token_id": TOKENS.index("<end>"),
        "max_position_embeddings": engine.CONTEXT_WORDS,
        "vocab_size": len(TOKENS),
    },
}
# The mocker interpolates between these points. Times are in milliseconds.
STEP_TIMES = {
    "prefill_isl": [0, engine.CHUNK_WORDS],
    "prefill_ttft_ms": [0, 1000 * engine.PREFILL_SECONDS * engine.CHUNK_WORDS],
    "decode_active_kv_tokens": [0, engine.CACHE_WORDS],
    "decode_context_length": [0, engine.CONTEXT_WORDS],
    "decode_itl": [[1000 * engine.EMPTY_STEP_SECONDS] * 2, [1000 * engine.FULL_STEP_SECONDS] * 2],
}


def write(folder: Path, speed: float) -> None:
    """Writes the model to folder/model, and the mocker's settings to folder/engine.json."""
    (folder / "model").mkdir()
    for name, content in FILES.items():
        (folder / "model" / name).write_text(json.dumps(content))
    times = folder / "times.npz"
    numpy.savez(times, **{name: numpy.array(points, dtype=float) for name, points in STEP_TIMES.items()})
    settings = {
        "backend": "vllm",
        "num_gpu_blocks": engine.BLOCKS,
        "block_size": engine.BLOCK_WORDS,
        "max_num_seqs": engine.SEQUENCES,
        "max_num_batched_tokens": engine.CHUNK_WORDS,
        "speedup_ratio": speed,
        "timing_model": {"type": "external", "provider": "dynamo_profile", "config": {"path": str(times)}},
    }
    (folder / "engine.json").write_text(json.dumps({"engine": settings}))
