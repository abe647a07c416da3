"""Sends the same traffic to slow real engines, directly and through Rhumb, and injects faults into SGLang."""

import argparse
import os
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from harness.fleet import ROOT, open_fleet
from harness.steps import Steps
from suites.backends.comparison import Backends
from suites.backends.engines import LiteLLM, LlamaCppPython, LlamaServer, Ollama
from suites.backends.healthy import behind_prompt, idle, long_prompt, quick, tool_call, unstreamed
from suites.backends.ingress import ingress
from suites.backends.llama_contexts import dense_context, router_mode, shared_context
from suites.backends.ollama_api import own_api
from suites.backends.pod import Pod
from suites.backends.routes import routes
from suites.backends.sglang_faults import FAULTS
from suites.backends.sglang_pod import SGLang
from suites.backends.tenants import other_case, own_request_id
from suites.backends.textless import TEXTLESS, Servers
from suites.backends.textless_engines import Infinity, TensorTriton

Step = Callable[[Any], str]

COMMON = (idle, quick, long_prompt, unstreamed)
ENGINES: dict[str, tuple[type[Pod] | type[Servers], Sequence[Step]]] = {
    "ollama": (Ollama, (*COMMON, tool_call, other_case, own_api, routes)),
    "llama-server": (LlamaServer, (*COMMON, behind_prompt, ingress, shared_context, dense_context, router_mode)),
    "llama-cpp-python": (LlamaCppPython, COMMON),
    "litellm": (LiteLLM, (*COMMON, behind_prompt)),
    "sglang": (SGLang, (*COMMON, behind_prompt, own_request_id, *FAULTS)),
    "infinity": (Infinity, TEXTLESS),
    "triton": (TensorTriton, TEXTLESS),
}


def name_of(step: Step) -> str:
    return step.__name__.replace("_", "-")


def main() -> None:
    names = list(dict.fromkeys(name_of(step) for _, steps in ENGINES.values() for step in steps))
    parser = argparse.ArgumentParser(prog="make suite NAME=backends", description=__doc__)
    parser.add_argument("--rhumb", type=Path, default=ROOT / "bin/rhumb", help="the binary to test")
    parser.add_argument("--engine", action="append", choices=ENGINES, help="run only this engine; may be repeated")
    parser.add_argument("--step", action="append", choices=names, help="run only this step; may be repeated")
    args = parser.parse_args()

    os.environ.update(OMP_NUM_THREADS="1", MKL_NUM_THREADS="1")
    steps = Steps(name_width=30)
    for engine in args.engine or ENGINES:
        kind, available = ENGINES[engine]
        if selected := [step for step in available if name_of(step) in (args.step or names)]:
            with open_fleet(args.rhumb, f"backends-{engine}") as fleet:
                backends = kind(fleet) if issubclass(kind, Servers) else Backends(fleet, kind)
                for step in selected:
                    steps.run(f"{engine} {name_of(step)}", partial(step, backends))
    if not steps.passed:
        parser.error("none of these engines has any of these steps")
    steps.finish()


if __name__ == "__main__":
    main()
