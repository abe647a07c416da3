"""The servers that are built on llama.cpp, and LiteLLM in front of one. They keep their defaults where they can."""

import json
import re
import subprocess

from harness.fleet import HARNESS, POD_PORT, TOOLS, Failure, Fleet
from harness.observe import find_child
from suites.backends.client import BACKEND_KEY, MODEL
from suites.backends.pod import Generations, Pod

GGUF = TOOLS / "model/smol.gguf"
CONTEXT_TOKENS = "4096"


class Ollama(Pod):
    ready_path = "/api/version"
    stop_seconds = 0.8  # the runner answers no probes; with shorter stops, a quick CPU outruns the slowest pace

    def command(self, *arguments: str) -> list[str]:
        home = self.fleet.folder / "ollama"  # the pods share their models
        return [
            *("env", f"HOME={home}", f"OLLAMA_MODELS={home}/models", f"OLLAMA_HOST={self.host}:{POD_PORT}"),
            *("OLLAMA_NO_CLOUD=1", "OLLAMA_NOPRUNE=1", "OLLAMA_KEEP_ALIVE=1h", "OLLAMA_DEBUG=1"),
            *(str(TOOLS / "ollama/bin/ollama"), *arguments),
        ]

    def start(self) -> None:
        self.fleet.start(self.name, *self.command("serve"))
        self.wait_until_ready()
        modelfile = self.fleet.folder / "Modelfile"
        if not modelfile.exists():
            template = (HARNESS / "models/ollama.template").read_text()
            modelfile.write_text(f'FROM {GGUF}\nTEMPLATE """{template}"""\nPARAMETER num_thread 1\n')
            created = subprocess.run(self.command("create", MODEL, "-f", str(modelfile)), capture_output=True)
            if created.returncode:
                raise Failure(f"ollama create failed: {created.stderr[-1000:]!r}")

    def generations(self) -> Generations:
        lengths = re.findall(r'msg="loading cache slot" .* prompt=(\d+)', self.read_log())
        return Generations.of_prompts(list(map(int, lengths)))

    def worker(self) -> int:
        return find_child(self.process, "runner")


class LlamaServer(Pod):
    ready_path = "/health"

    def start(self) -> None:
        self.fleet.start(
            self.name,
            TOOLS / "llama-server/bin/llama-server",
            *("--model", GGUF, "--alias", MODEL, "--host", self.host, "--port", str(POD_PORT)),
            *("--threads", "1", "--ctx-size", CONTEXT_TOKENS, "--log-verbosity", "4"),
        )

    def generations(self) -> Generations:
        """Also counts generations that ended with their first token as probes. They precede a resumed stream."""
        log = self.read_log()
        lengths = dict(re.findall(r"task (\d+) \| new prompt, .* task\.n_tokens = (\d+)", log))
        checks = re.findall(r"task (\d+) \| \nprompt eval time .*\n +eval time .* ms / +1 tokens", log)
        others = Generations.of_prompts([int(length) for task, length in lengths.items() if task not in checks])
        return Generations(others.requests, others.probes + len(checks))


class LlamaCppPython(Pod):
    ready_path = "/v1/models"

    def start(self) -> None:
        self.fleet.start(
            self.name,
            *(TOOLS / "llama-cpp-python/bin/python", "-m", "llama_cpp.server"),
            *("--model", GGUF, "--model_alias", MODEL, "--host", self.host, "--port", str(POD_PORT)),
            *("--n_threads", "1", "--n_threads_batch", "1", "--n_ctx", CONTEXT_TOKENS),
            *("--cache", "true", "--cache_size", "0"),  # a cache without room logs a miss for each generation
        )

    def generations(self) -> Generations:
        """Counts every generation as a request's, because the log lacks the lengths of prompts."""
        return Generations(requests=self.read_log().count("_create_completion: cache miss"), probes=0)


class LiteLLM(Pod):
    """A LiteLLM proxy with a llama-server of its own as the provider."""

    ready_path = "/health/liveliness"

    def __init__(self, fleet: Fleet, name: str, host: str) -> None:
        super().__init__(fleet, name, host)
        self.provider = LlamaServer(fleet, f"{name}-provider", fleet.host(3, int(host.rpartition(".")[2])))

    def start(self) -> None:
        self.provider.start()
        parameters = {"model": f"openai/{MODEL}", "api_base": self.provider.url + "/v1", "api_key": "none"}
        config = self.fleet.folder / f"{self.name}.yaml"
        config.write_text(json.dumps({"model_list": [{"model_name": MODEL, "litellm_params": parameters}]}))
        self.fleet.start(
            self.name,
            *("env", "LITELLM_LOCAL_MODEL_COST_MAP=True", "LITELLM_LOCAL_ANTHROPIC_BETA_HEADERS=True"),
            f"LITELLM_MASTER_KEY={BACKEND_KEY}",
            *(TOOLS / "litellm/bin/litellm", "--config", config, "--host", self.host, "--port", str(POD_PORT)),
            *("--telemetry", "False"),
        )

    def wait_until_ready(self) -> None:
        self.provider.wait_until_ready()
        super().wait_until_ready()

    def generations(self) -> Generations:
        return self.provider.generations()

    def worker(self) -> int:
        return self.provider.worker()
