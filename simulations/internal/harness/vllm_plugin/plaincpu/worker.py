"""Executes the steps that vLLM's scheduler plans.

If PLAINCPU_STEP_SECONDS is set, the worker is paced: a step computes nothing and takes as long as pace.py says.
Otherwise PLAINCPU_DELAY_SECONDS is added to each step.
"""

import os
import time
from typing import Any

import torch
from tokenizers import Tokenizer
from torch.nn import functional
from vllm.v1.core.single_type_kv_cache_manager import FullAttentionManager
from vllm.v1.kv_cache_interface import AttentionSpec
from vllm.v1.outputs import LogprobsLists, LogprobsTensors, ModelRunnerOutput
from vllm.v1.worker.worker_base import CompilationTimes, WorkerBase

from plaincpu.llama import Llama
from plaincpu.pace import Pace
from plaincpu.sampling import choose, top_logprobs
from plaincpu.sequence import Sequence

# A paced worker repeats " red blue green ...". Each word is one token and determines the next, so a continuation
# from any prefix gives the same text, and a lost or repeated token shows.
PACED_WORDS = "red blue green black white brown yellow orange purple pink gray"


def color_of(media: list[Any]) -> str | None:
    """Returns the strongest color in the pixels that vLLM passes for a prompt's image. A paced worker names it."""
    if not media:
        return None
    pixels = media[0].data["pixel_values"].data
    return ("red", "green", "blue")[int(pixels.reshape(3, -1).mean(1).argmax())]


class Worker(WorkerBase):
    def load_model(self, **_: Any) -> None:
        torch.set_num_threads(1)
        self.sequences: dict[str, Sequence] = {}
        self.adapters: set[int] = set()
        self.pace = Pace.from_environment()
        self.delay_seconds = float(os.environ.get("PLAINCPU_DELAY_SECONDS", 0))
        tokenizer = Tokenizer.from_file(f"{self.model_config.model}/tokenizer.json")
        self.cycle: list[int] = tokenizer.encode(f" {PACED_WORDS}").ids

    def get_kv_cache_layer_configs(self) -> dict[str, Any]:
        config = self.model_config.hf_text_config
        spec = AttentionSpec(
            block_size=self.cache_config.block_size,
            num_kv_heads=config.num_key_value_heads,
            head_size=config.hidden_size // config.num_attention_heads,
            dtype=torch.float32,
        )
        layers = range(config.num_hidden_layers)
        return {f"model.layers.{layer}.attn": FullAttentionManager.layer_config(spec) for layer in layers}

    def initialize_from_config(self, cache: Any) -> None:
        if self.pace.step:
            return  # it needs no weights
        config = self.model_config
        self.model = Llama(config.model, config.hf_config, cache.num_blocks, self.cache_config.block_size)

    def schedule(self, step: Any) -> list[Sequence]:
        """Applies the scheduler's changes and returns the sequences of its step."""
        for name in step.finished_req_ids:
            self.sequences.pop(name, None)
        for new in step.scheduled_new_reqs:
            params = new.sampling_params
            seed = params.seed if params and params.seed is not None else time.time_ns()
            self.sequences[new.req_id] = Sequence(
                name=new.req_id,
                tokens=list(new.prefill_token_ids),
                prompt_length=new.prompt_len,
                blocks=list(new.block_ids[0]),
                params=params,
                random=torch.Generator().manual_seed(seed),
                start=new.num_computed_tokens,
                color=color_of(new.mm_features),
            )
        known = step.scheduled_cached_reqs
        for name, blocks, start in zip(known.req_ids, known.new_block_ids, known.num_computed_tokens, strict=True):
            self.sequences[name].start = start
            self.sequences[name].blocks += blocks[0] if blocks else []
        for name, count in step.num_scheduled_tokens.items():
            self.sequences[name].end = self.sequences[name].start + count
        return [self.sequences[name] for name in step.num_scheduled_tokens]

    def execute_model(self, step: Any) -> Any:
        """Returns the step's output, or None if sample_tokens must be called for it."""
        self.batch = self.schedule(step)
        if not self.batch:
            return ModelRunnerOutput(req_ids=[])
        if self.pace.step:
            time.sleep(self.pace.seconds(range(sequence.start, sequence.end) for sequence in self.batch))
            return None
        time.sleep(self.delay_seconds)
        # One sequence at a time is slower than a batch, but the results do not depend on concurrent requests.
        self.hidden = [self.model.forward(sequence) for sequence in self.batch]
        if self.model_config.runner_type != "pooling":
            return None
        output = self.empty_output()
        output.pooler_output = [functional.normalize(hidden[-1], dim=0) for hidden in self.hidden]
        return output

    def empty_output(self) -> Any:
        names = [sequence.name for sequence in self.batch]
        return ModelRunnerOutput(req_ids=names, sampled_token_ids=[[] for _ in names])

    def sample_tokens(self, grammar: Any) -> Any:
        output = self.empty_output()
        if self.pace.step:
            chosen = [self.paced_token(sequence) for sequence in self.batch]
        else:
            chosen = self.sample(grammar, output)
        for row, sequence in enumerate(self.batch):
            if sequence.needs_token:
                sequence.tokens.append(chosen[row])
                output.sampled_token_ids[row] = [chosen[row]]
        return output

    def paced_token(self, sequence: Sequence) -> int:
        if sequence.color and len(sequence.tokens) == sequence.prompt_length:
            return self.cycle[PACED_WORDS.split().index(sequence.color)]
        previous = sequence.tokens[-1]
        place = self.cycle.index(previous) + 1 if previous in self.cycle else 0
        return self.cycle[place % len(self.cycle)]

    def sample(self, grammar: Any, output: Any) -> list[int]:
        """Returns a token for each sequence, and adds the requested logprobs to output."""
        logits = torch.stack([self.model.logits(hidden[-1]) for hidden in self.hidden])
        chosen = [
            choose(sequence, logits[row], grammar) if sequence.needs_token else 0
            for row, sequence in enumerate(self.batch)
        ]
        for sequence, hidden in zip(self.batch, self.hidden, strict=True):
            count = sequence.params.prompt_logprobs
            if count is not None and sequence.start == 0 and sequence.needs_token:
                top = top_logprobs(self.model.logits(hidden[:-1]), sequence.tokens[1:], count)
                output.prompt_logprobs_dict[sequence.name] = LogprobsTensors(*top)
        if counts := [sequence.params.logprobs for sequence in self.batch if sequence.params.logprobs is not None]:
            output.logprobs = LogprobsLists(*(part.numpy() for part in top_logprobs(logits, chosen, max(counts))))
        return chosen

    def get_supported_tasks(self) -> tuple[str]:
        return ("embed",) if self.model_config.runner_type == "pooling" else ("generate",)

    def get_supported_kv_cache_layouts(self) -> list[str]:
        return ["LBNHC"]

    def determine_available_memory(self) -> int:
        return 1 << 30

    def compile_or_warm_up_model(self) -> Any:
        return CompilationTimes(0.0, 0.0)

    def add_lora(self, request: Any) -> bool:
        """Lists an adapter. It does not change the output."""
        self.adapters.add(request.lora_int_id)
        return True

    def remove_lora(self, number: int) -> bool:
        self.adapters.discard(number)
        return True

    def list_loras(self) -> set[int]:
        return self.adapters

    def do_nothing(self, *_: Any, **__: Any) -> None:
        pass

    execute_dummy_batch = do_nothing
    get_kv_connector_handshake_metadata = do_nothing
    init_device = do_nothing
    probe_forward = do_nothing
    reset_encoder_cache = do_nothing
    sleep = do_nothing
    synchronize_device = do_nothing
    take_draft_token_ids = do_nothing
    wake_up = do_nothing
