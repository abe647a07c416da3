"""Runs rhumb serve, which has no settings to tune, and checks what it recorded."""

import contextlib
import json
from collections.abc import Sequence
from typing import Any, Self

from harness.fleet import Failure, Fleet, get_json
from harness.launch import Serve, running
from harness.observe import sum_metric, wait_until
from suites.backends.client import BACKEND_KEY, Exchange
from suites.backends.pod import Pod


class Gateway:
    """A new gateway for the duration of a with statement, so that no step depends on what an earlier one taught it."""

    def __init__(self, fleet: Fleet, name: str, pods: Sequence[Pod]) -> None:
        self.fleet = fleet
        self.name = name
        self.pods = pods
        key_file = fleet.folder / "backend.key"
        key_file.write_text(BACKEND_KEY)
        self.serve = Serve(name, fleet.host(1, 1), [pod.url for pod in pods], [f"--backend-key-file={key_file}"])
        self.url, self.admin, self.home = self.serve.url, self.serve.admin, self.serve.home(fleet)
        self.stack = contextlib.ExitStack()

    def __enter__(self) -> Self:
        self.stack.enter_context(running(self.fleet, self.serve))
        return self

    def __exit__(self, *_: object) -> None:
        self.stack.close()

    def run(self, *args: str) -> str:
        return self.serve.run(self.fleet, *args)

    def verdicts(self) -> set[str]:
        return {pod["verdict"] for pod in get_json(self.admin + "/api/v1/pods")}

    def records(self, exchange: Exchange) -> list[Any]:
        lines = (self.home / "usage.jsonl").read_text().splitlines(keepends=True)
        return [json.loads(line) for line in lines if exchange.id in line and line.endswith("\n")]

    def record(self, exchange: Exchange) -> Any:
        """Returns the usage record of a request, which must have exactly one."""
        wait_until(lambda: self.records(exchange), f"the {exchange.request} had a usage record", seconds=10)
        if len(records := self.records(exchange)) > 1:
            raise Failure(f"the {exchange.request} has several usage records: {records}")
        return records[0]

    def check_served(self, exchange: Exchange) -> None:
        """Checks that a request is recorded as served, with the token counts that its client got."""
        record = self.record(exchange)
        billed = record["input_tokens"], record["output_tokens"]
        if exchange.answer.tokens == (0, 0):  # LiteLLM's placeholder, which must not be what is billed
            is_billed = all(billed) and not record["estimated"]
        else:
            is_billed = exchange.answer.tokens in (None, billed)
        if record["outcome"] != "served" or not is_billed:
            raise Failure(f"the {exchange.request} got {exchange.answer}, but its record is {record}")

    def check_never_failing(self) -> None:
        if times := sum_metric(self.admin, "rhumb_pool_failing_total"):
            raise Failure(f"the model was reported as failing, {times:.0f} times")
