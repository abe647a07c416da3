"""The forward pass of a Llama-shaped model in plain PyTorch, over a paged KV cache."""

from typing import Any

import torch
from safetensors.torch import load_file
from torch import Tensor
from torch.nn import functional

from plaincpu.sequence import Sequence


class Llama:
    def __init__(self, folder: str, config: Any, blocks: int, block_size: int) -> None:
        self.config = config
        self.block_size = block_size
        self.head_size = config.hidden_size // config.num_attention_heads
        self.stored = load_file(f"{folder}/model.safetensors")
        self.converted: dict[str, Tensor] = {}
        self.frequencies = config.rope_parameters["rope_theta"] ** (
            -torch.arange(0, self.head_size, 2) / self.head_size
        )
        self.cache = torch.empty(
            config.num_hidden_layers, 2, blocks * block_size, config.num_key_value_heads, self.head_size
        )

    def weight(self, name: str) -> Tensor:
        """Returns a weight as float32. Those of unused layers are never converted."""
        if name not in self.converted:
            self.converted[name] = self.stored[f"model.{name}.weight"].float()
        return self.converted[name]

    def norm(self, x: Tensor, name: str) -> Tensor:
        return functional.rms_norm(x, x.shape[-1:], self.weight(name), self.config.rms_norm_eps)

    def project(self, x: Tensor, name: str) -> Tensor:
        return functional.linear(x, self.weight(f"{name}_proj"))

    def logits(self, hidden: Tensor) -> Tensor:
        return functional.linear(hidden, self.weight("embed_tokens"))

    def forward(self, sequence: Sequence) -> Tensor:
        """Returns the hidden states of the tokens in a sequence's current step, and caches their keys and values."""
        places = torch.arange(sequence.start, sequence.end)
        slots = torch.tensor(sequence.blocks)[:, None] * self.block_size + torch.arange(self.block_size)
        slots = slots.flatten()[: sequence.end]
        visible = torch.arange(sequence.end)[None] <= places[:, None]
        angles = (places[:, None] * self.frequencies).repeat(1, 2)[:, None]

        x = self.weight("embed_tokens")[sequence.tokens[sequence.start : sequence.end]]
        for number, (keys, values) in enumerate(self.cache):
            layer = f"layers.{number}"
            y = self.norm(x, f"{layer}.input_layernorm")
            q, k, v = (self.project(y, f"{layer}.self_attn.{part}").view(len(x), -1, self.head_size) for part in "qkv")
            keys[slots[places]] = rotate(k, angles)
            values[slots[places]] = v
            x = x + self.project(attend(rotate(q, angles), keys[slots], values[slots], visible), f"{layer}.self_attn.o")

            y = self.norm(x, f"{layer}.post_attention_layernorm")
            gated = functional.silu(self.project(y, f"{layer}.mlp.gate")) * self.project(y, f"{layer}.mlp.up")
            x = x + self.project(gated, f"{layer}.mlp.down")
        return self.norm(x, "norm")


def rotate(x: Tensor, angles: Tensor) -> Tensor:
    """Applies rotary position embeddings."""
    first, second = x.chunk(2, -1)
    return x * angles.cos() + torch.cat([-second, first], -1) * angles.sin()


def attend(queries: Tensor, keys: Tensor, values: Tensor, visible: Tensor) -> Tensor:
    """Computes attention. The inputs have the shape (tokens, heads, head size)."""
    by_head = (x.transpose(0, 1)[None] for x in (queries, keys, values))
    return functional.scaled_dot_product_attention(*by_head, visible, enable_gqa=True)[0].transpose(0, 1).flatten(1)
