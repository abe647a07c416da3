"""Estimates the requests per second that the pods could serve if they had one common cache."""

import itertools
import zlib
from collections import OrderedDict

from benchmarks.routing import engine
from benchmarks.routing.prompts import Call, count_words

PAGE_WORDS = 4 * engine.BLOCK_WORDS  # coarser than the engine's blocks, for speed
PAGE_BYTES = PAGE_WORDS * engine.WORD_BYTES
CACHE_IN_USE = 0.9
# A request's part of a decode step is this, times its share of the cache.
STEP_SECONDS = engine.EMPTY_STEP_SECONDS / CACHE_IN_USE + engine.FULL_STEP_SECONDS - engine.EMPTY_STEP_SECONDS


def hash_pages(call: Call) -> list[int]:
    text = "".join(message.content for message in call.messages).encode()
    hashes = [0]
    for end in range(PAGE_BYTES, len(text), PAGE_BYTES):
        hashes.append(zlib.crc32(text[end - PAGE_BYTES : end], hashes[-1]))
    return hashes[1:]


def estimate(calls: list[Call], pods: int) -> float:
    cache: OrderedDict[int, None] = OrderedDict()
    work_seconds = 0.0
    for call in calls:
        pages = hash_pages(call)
        cached_words = PAGE_WORDS * len(list(itertools.takewhile(cache.__contains__, pages)))
        for page in reversed(pages):
            cache[page] = None
            cache.move_to_end(page)
        while len(cache) * PAGE_WORDS > pods * engine.CACHE_WORDS:
            cache.popitem(last=False)
        words = count_words(call.messages)
        cache_share = (words + call.reply_words / 2) / engine.CACHE_WORDS
        work_seconds += engine.PREFILL_SECONDS * (words - cached_words)
        work_seconds += call.reply_words * cache_share * STEP_SECONDS
    return pods * len(calls) / work_seconds
