"""Repeats a check until a fleet passes it."""

import time
from collections.abc import Callable
from typing import TypeVar

import openai

from harness.fleet import STARTUP_SECONDS, Failure, Fleet

T = TypeVar("T")


def eventually(fleet: Fleet, attempt: Callable[[], T], seconds: float = STARTUP_SECONDS) -> T:
    deadline = time.monotonic() + seconds
    while True:
        fleet.check_running()
        try:
            return attempt()
        except (Failure, OSError, openai.APIError) as error:
            if time.monotonic() > deadline:
                raise Failure(f"still failing after {seconds} s: {error}") from error
        time.sleep(1)
