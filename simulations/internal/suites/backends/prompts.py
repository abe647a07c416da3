"""Conversations in which the model repeats its earlier turns.

It does so with such confidence that batching, caching and resuming, which all change the rounding, change no token.
"""

import json
from typing import Any

Messages = list[dict[str, Any]]

SENTENCE = (
    "The river runs past the old mill, under the stone bridge and through the green valley, where farmers grow wheat"
    " and barley, children fish from the banks in summer, and herons wait among the reeds until the evening mist comes"
    " down from the hills and covers the water, the fields and the road to the sea."
)
SENTENCE_TOKENS = 60  # a few less than it has, so that the token limit ends every answer
# Every prompt of the suite is longer than this, in tokens. A canary's prompt is shorter.
SHORTEST_PROMPT = 80

RECITE = {"role": "user", "content": "Say it."}
RECITAL = {"role": "assistant", "content": SENTENCE}
RECITATION: Messages = [RECITE, RECITAL, RECITE, RECITAL, RECITE]
# The gateway keeps a conversation on one pod, so it takes two conversations to occupy two pods.
TWO_RECITATIONS: list[Messages] = [
    [{"role": "user", "content": opening}, *RECITATION[1:]] for opening in ("Please say it.", "Now say it.")
]

SAVE = {"role": "user", "content": "Save it."}
WRITE_FILE = {"name": "write_file", "arguments": json.dumps({"text": SENTENCE})}
SAVED = {
    "role": "assistant",
    "content": "Saving it.",
    "tool_calls": [{"id": "call", "type": "function", "function": WRITE_FILE}],
}
SAVING: Messages = [SAVE, SAVED, SAVE, SAVED, SAVE]
TEXT_PARAMETER = {"type": "object", "properties": {"text": {"type": "string"}}}
TOOLS = [{"type": "function", "function": {"name": "write_file", "parameters": TEXT_PARAMETER}}]


def long_recitation(title: str) -> Messages:
    """Returns a conversation of about 650 tokens. With a new title, most of it is in no cache."""
    return [RECITE, RECITAL, RECITE, RECITAL, {"role": "user", "content": title}, *[RECITAL, RECITE] * 6]
