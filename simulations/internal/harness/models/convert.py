"""Downloads SmolLM2-135M-Instruct and converts it for llama.cpp: convert.py FOLDER.

llama.cpp's own converter needs PyTorch, which is many times larger than the model.
The results are smol.gguf, the whole model, and shallow.gguf, its first layers.
"""

import json
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import gguf
import numpy as np

from download import download

# The routing benchmark needs thousands of requests in minutes, so it runs only this many of the 30 layers.
SHALLOW_LAYERS = 2


def read_tensors(path: Path) -> Iterator[tuple[str, np.ndarray]]:
    """Yields the bfloat16 tensors of a safetensors file as float32."""
    with path.open("rb") as file:
        index = json.loads(file.read(int.from_bytes(file.read(8), "little")))
        base = file.tell()
        index.pop("__metadata__", None)
        for name, entry in index.items():
            if entry["dtype"] != "BF16":
                raise ValueError(f"{path}: tensor {name} is {entry['dtype']}, want BF16")
            start, end = entry["data_offsets"]
            file.seek(base + start)
            # A bfloat16 is the upper half of a float32.
            bits = np.frombuffer(file.read(end - start), "<u2").astype(np.uint32) << 16
            yield name, bits.view(np.float32).reshape(entry["shape"])


def add_architecture(writer: gguf.GGUFWriter, config: dict[str, Any]) -> None:
    writer.add_context_length(config["max_position_embeddings"])
    writer.add_block_count(config["num_hidden_layers"])
    writer.add_embedding_length(config["hidden_size"])
    writer.add_feed_forward_length(config["intermediate_size"])
    writer.add_layer_norm_rms_eps(config["rms_norm_eps"])
    writer.add_head_count(config["num_attention_heads"])
    writer.add_head_count_kv(config["num_key_value_heads"])
    writer.add_rope_dimension_count(config["hidden_size"] // config["num_attention_heads"])
    writer.add_rope_freq_base(config["rope_theta"])


def add_tokenizer(writer: gguf.GGUFWriter, config: dict[str, Any], source: Path) -> None:
    tokenizer = json.loads((source / "tokenizer.json").read_bytes())
    ids = tokenizer["model"]["vocab"]
    tokens = sorted(ids, key=ids.get)
    control = {token["content"] for token in tokenizer["added_tokens"]}
    writer.add_tokenizer_model("gpt2")
    writer.add_tokenizer_pre("smollm")
    writer.add_token_list(tokens)
    writer.add_token_types([gguf.TokenType.CONTROL if t in control else gguf.TokenType.NORMAL for t in tokens])
    writer.add_token_merges(tokenizer["model"]["merges"])
    writer.add_bos_token_id(config["bos_token_id"])
    writer.add_eos_token_id(config["eos_token_id"])
    writer.add_add_bos_token(False)
    writer.add_chat_template(json.loads((source / "tokenizer_config.json").read_bytes())["chat_template"])


def add_weights(writer: gguf.GGUFWriter, config: dict[str, Any], source: Path, quantize: bool) -> None:
    """Adds the tensors of the configured layers.

    With quantize, matrices have 8 bits, which generates faster on a CPU. Without it, prompts are read faster.
    """
    names = gguf.get_tensor_name_map(gguf.MODEL_ARCH.LLAMA, config["num_hidden_layers"])
    rotary_heads = {"q_proj": config["num_attention_heads"], "k_proj": config["num_key_value_heads"]}
    for name, tensor in read_tensors(source / "model.safetensors"):
        layer = name.removesuffix(".weight")
        if (gguf_name := names.get_name(layer)) is None and layer.startswith("model.layers."):
            continue
        if heads := rotary_heads.get(layer.rpartition(".")[2]):
            # Transformers pairs the two halves of a head for rotation; llama.cpp pairs adjacent rows.
            order = np.arange(len(tensor)).reshape(heads, 2, -1).transpose(0, 2, 1).ravel()
            tensor = tensor[order]
        kind = gguf.GGMLQuantizationType.Q8_0 if quantize and tensor.ndim == 2 else gguf.GGMLQuantizationType.F32
        writer.add_tensor(gguf_name + ".weight", gguf.quantize(tensor, kind), raw_dtype=kind)


def write_model(path: Path, config: dict[str, Any], source: Path, quantize: bool) -> None:
    writer = gguf.GGUFWriter(path, "llama")
    add_architecture(writer, config)
    add_tokenizer(writer, config, source)
    add_weights(writer, config, source, quantize)
    writer.write_header_to_file()
    writer.write_kv_data_to_file()
    writer.write_tensors_to_file()
    writer.close()


def main(folder: Path) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=folder) as temporary:
        source = Path(temporary)
        download(source)
        config = json.loads((source / "config.json").read_bytes())
        write_model(folder / "smol.gguf", config, source, quantize=True)
        write_model(folder / "shallow.gguf", config | {"num_hidden_layers": SHALLOW_LAYERS}, source, quantize=False)


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(Path(sys.argv[1]))
