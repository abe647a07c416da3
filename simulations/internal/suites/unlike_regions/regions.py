"""Three regions, each with the only copy of its model, and every SDK in each."""

import os
from functools import partial

from harness.distant import DistantMachines
from harness.fleet import TOOLS, TRITON, Failure, Fleet
from harness.machines import inside
from harness.retrying import eventually
from suites.backends.client import MODEL as ON_OLLAMA
from suites.backends.engines import Ollama
from suites.unlike_regions.client import SDK, Client

ON_LLAMA, ON_TRITON = "chat", "paced"
TAGGED = f"{ON_OLLAMA}:latest"
MODEL_OF = {"us-east": ON_LLAMA, "eu-west": ON_OLLAMA, "tokyo": ON_TRITON}
LOOPBACK = "127.0.0.1"

SDKS = (
    SDK("openai", TOOLS / "latest", calls=[ON_LLAMA, ON_OLLAMA], lists=[ON_LLAMA, TAGGED, ON_TRITON]),
    SDK("anthropic", TOOLS / "latest", calls=[ON_LLAMA, TAGGED], lists=[ON_LLAMA, TAGGED, ON_TRITON]),
    SDK("ollama", TOOLS / "ollama-python", calls=[ON_OLLAMA], lists=[TAGGED]),
    SDK("triton-http", TRITON / "venv", calls=[ON_TRITON], lists=[ON_TRITON]),
    SDK("triton-grpc", TRITON / "venv", calls=[ON_TRITON], lists=[ON_TRITON]),
)


class Regions:
    def __init__(self, fleet: Fleet) -> None:
        os.environ.update(OMP_NUM_THREADS="1", MKL_NUM_THREADS="1")
        self.machines = machines = DistantMachines(fleet)
        with inside("us-east"):
            fleet.start_llama("llama-server", LOOPBACK, ON_LLAMA, "--cache-prompt")
        with inside("eu-west"):
            Ollama(fleet, "ollama", LOOPBACK).start()
        with inside("tokyo"):
            fleet.start_triton("triton", LOOPBACK, [ON_TRITON], metrics=True)
        machines.join(list(MODEL_OF))
        machines.start_resolvers()
        self.clients = {(machine, sdk.name): Client(machines, machine, sdk) for machine in MODEL_OF for sdk in SDKS}
        for machine, sdk, model in (
            ("us-east", "openai", ON_LLAMA),
            ("eu-west", "ollama", TAGGED),
            ("tokyo", "triton-grpc", ON_TRITON),
        ):
            eventually(fleet, partial(call_at_home, self.clients[machine, sdk], model))


def call_at_home(client: Client, model: str) -> None:
    if errors := client.order(client.own_gateway, model=model).errors:
        raise Failure(f"{client.name}: {errors}")
