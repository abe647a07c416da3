"""Builds a model that always reasons, answers and calls two tools, for vLLM and llama.cpp: scripted.py FOLDER.

It is a Llama of one layer in which each token determines the next. So it needs no download and next to no CPU time,
it goes on from any prefix of its script, and the engines' own templates and parsers handle its output.
"""

import json
import sys
from itertools import pairwise
from pathlib import Path
from typing import Any

import gguf
import numpy as np

from convert import add_architecture, add_weights

TEMPLATE = Path(__file__).parent / "thinking.jinja"
START, END = "<|im_start|>", "<|im_end|>"

# The tokens, from the prompt's last one on. Each occurs once.
SCRIPT = (
    "assistant\n~<think>~\n"
    "~Two~ cities~ were~ named~;\n\n~each~ needs~ its~ own~ lookup~,~ so~ both~ go~ out~ together~ as~ parallel"
    '~ "calls"~ before~ any~ summary~ gets~ written~.\n~</think>~\n\n'
    "~Let~ me~ check~ what~ skies~ look~ like~ over~ Zürich~ right~ now~:\n\n~then~ Kyoto~ follows~ 🌦~ because"
    "~ you~ asked~ about~ that~ place~ too~!\n"
    '~<tool_call>~\n{"name": "~weather~", "arguments": {"~city": "~Old~ Town~ by~ the~ lake~"}}\n'
    "~</tool_call>\n<tool_call>"
    '~\n{"name": "time~table", "arguments": {"~station": "~Central~ hall~ east~ gate~ five"}}\n~</tool_call>'
    f"~{END}"
).split("~")
WIDTH = 128  # one dimension for each token of the script, and the last for all others


def byte_tokens() -> list[str]:
    """Returns the characters that stand for the 256 bytes in GPT-2's kind of vocabulary."""
    visible = {*range(33, 127), *range(161, 173), *range(174, 256)}
    stand_ins = iter(range(256, 512))
    return [chr(byte if byte in visible else next(stand_ins)) for byte in range(256)]


# llama.cpp demands at least one merge.
PLAIN = [*byte_tokens(), "zz"]
MERGES = ["z z"]
WORDS = [START, *(word for word in SCRIPT if len(word) > 1)]
IDS = {chr(byte): byte for byte in range(128)} | {word: len(PLAIN) + place for place, word in enumerate(WORDS)}
CONFIG: dict[str, Any] = {
    "architectures": ["LlamaForCausalLM"],
    "model_type": "llama",
    "vocab_size": len(PLAIN) + len(WORDS),
    "hidden_size": WIDTH,
    "intermediate_size": WIDTH,
    "num_hidden_layers": 1,
    "num_attention_heads": 2,
    "num_key_value_heads": 2,
    "max_position_embeddings": 2048,
    "rms_norm_eps": 1e-5,
    "rope_theta": 10000.0,
    "tie_word_embeddings": True,
    "eos_token_id": IDS[END],
}


def tensors() -> dict[str, np.ndarray]:
    """Returns the weights. Attention adds nothing, and the MLP adds a large multiple of the next token's embedding."""
    if len(set(SCRIPT)) != len(SCRIPT) or len(SCRIPT) >= WIDTH:
        raise ValueError(f"the script must have fewer than {WIDTH} tokens, all different")
    identity = np.eye(WIDTH)
    embeddings = np.tile(identity[-1], (CONFIG["vocab_size"], 1))
    embeddings[[IDS[word] for word in SCRIPT]] = identity[: len(SCRIPT)]
    successors = np.zeros((WIDTH, WIDTH))
    for place, following in [*pairwise(range(len(SCRIPT))), (-1, len(SCRIPT) - 1)]:
        successors[following, place] = 1
    layer = {
        **{f"self_attn.{part}_proj": np.zeros((WIDTH, WIDTH)) for part in "qkvo"},
        "mlp.gate_proj": identity,
        "mlp.up_proj": identity,
        "mlp.down_proj": successors,
        "input_layernorm": np.ones(WIDTH),
        "post_attention_layernorm": np.ones(WIDTH),
    }
    # The last norm's scale makes the next token certain at any usual temperature.
    named = {"embed_tokens": embeddings, "norm": np.full(WIDTH, 8)} | {f"layers.0.{k}": v for k, v in layer.items()}
    return {f"model.{name}.weight": tensor for name, tensor in named.items()}


def write_safetensors(path: Path) -> None:
    index, data = {}, b""
    for name, tensor in tensors().items():
        bfloat16 = (tensor.astype(np.float32).view(np.uint32) >> 16).astype("<u2").tobytes()
        index[name] = {"dtype": "BF16", "shape": tensor.shape, "data_offsets": [len(data), len(data) + len(bfloat16)]}
        data += bfloat16
    header = json.dumps(index).encode()
    header += b" " * (-len(header) % 8)
    path.write_bytes(len(header).to_bytes(8, "little") + header + data)


def write_tokenizer(folder: Path) -> None:
    byte_level = {"type": "ByteLevel", "add_prefix_space": False, "trim_offsets": False, "use_regex": False}
    exact = dict.fromkeys(("single_word", "lstrip", "rstrip", "normalized"), False)
    tokenizer = {
        "version": "1.0",
        "added_tokens": [{"id": IDS[w], "content": w, "special": w in (START, END), **exact} for w in WORDS],
        "pre_tokenizer": byte_level,
        "decoder": byte_level,
        "model": {"type": "BPE", "vocab": {token: n for n, token in enumerate(PLAIN)}, "merges": MERGES},
    }
    settings = {"tokenizer_class": "PreTrainedTokenizerFast", "eos_token": END, "chat_template": TEMPLATE.read_text()}
    (folder / "tokenizer.json").write_text(json.dumps(tokenizer))
    (folder / "tokenizer_config.json").write_text(json.dumps(settings))


def write_gguf(folder: Path) -> None:
    writer = gguf.GGUFWriter(folder / "scripted.gguf", "llama")
    add_architecture(writer, CONFIG)
    kinds = [gguf.TokenType.CONTROL if word in (START, END) else gguf.TokenType.USER_DEFINED for word in WORDS]
    writer.add_tokenizer_model("gpt2")
    writer.add_tokenizer_pre("smollm")
    writer.add_token_list(PLAIN + WORDS)
    writer.add_token_types([gguf.TokenType.NORMAL] * len(PLAIN) + kinds)
    writer.add_token_merges(MERGES)
    writer.add_bos_token_id(IDS[START])
    writer.add_eos_token_id(IDS[END])
    writer.add_add_bos_token(False)
    writer.add_chat_template(TEMPLATE.read_text())
    add_weights(writer, CONFIG, folder, quantize=False)
    writer.write_header_to_file()
    writer.write_kv_data_to_file()
    writer.write_tensors_to_file()
    writer.close()


def main(folder: Path) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "config.json").write_text(json.dumps(CONFIG))
    write_safetensors(folder / "model.safetensors")
    write_tokenizer(folder)
    write_gguf(folder)


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(Path(sys.argv[1]))
