"""The tokenizer that vLLM loads from the model's folder. The library's own needs too much CPU time for long prompts."""

from functools import cached_property
from typing import Any

from transformers import TokenizersBackend


class WordTokenizer(TokenizersBackend):
    @cached_property
    def word_ids(self) -> dict[str, int]:
        return dict(self.get_vocab())

    def __call__(self, text: str, **_: Any) -> dict[str, list[int]]:
        find = self.word_ids.get
        return {"input_ids": [find(word, 0) for word in text.split()]}
