"""Starts Infinity with an embedding and a reranking model, and Triton with a model that takes tensors."""

import shutil
from pathlib import Path

from harness.fleet import HARNESS, POD_PORT, TOOLS, TRITON
from suites.backends.textless import Call, Servers

HERE = Path(__file__).parent
DOCUMENTS = ["Paris is the capital of France.", "A rhumb line crosses all meridians at one angle."]


class Infinity(Servers):
    models = ("embedder", "reranker")
    health_path = "/health"
    client = (TOOLS / "infinity/bin/python", HERE / "textless_clients.py", "infinity")
    check_text = "yes"

    def start_server(self, name: str, host: str) -> None:
        flags = [f"--host={host}", f"--port={POD_PORT}", "--no-model-warmup"]
        for model in self.models:
            flags += [f"--model-id={TOOLS}/encoders/{model}", f"--served-model-name={model}"]
        settings = ("DO_NOT_TRACK=1", "HF_HUB_OFFLINE=1", f"INFINITY_HOME={self.fleet.folder / name}")
        self.fleet.start(name, "env", *settings, TOOLS / "infinity/bin/infinity_emb", "v2", *flags)

    def calls(self) -> list[Call]:
        ranking = {"model": "reranker", "query": "What is a rhumb?", "documents": DOCUMENTS}
        return [
            Call("/health"),
            Call("/models"),
            Call("/embeddings", {"model": "embedder", "input": DOCUMENTS[0]}),
            Call("/embeddings", {"model": "embedder", "input": DOCUMENTS, "dimensions": 16}),
            Call("/embeddings", {"model": "embedder", "input": DOCUMENTS * 256}),
            Call("/embeddings", {"model": "embedder", "input": " ".join(DOCUMENTS * 1000)}),
            Call("/rerank", ranking),
            Call("/rerank", ranking | {"top_n": 1, "return_documents": True}),
        ]

    def numbered(self, number: int) -> Call:
        if number % 2:
            return Call("/rerank", {"model": "reranker", "query": f"Question {number}", "documents": DOCUMENTS})
        return Call("/embeddings", {"model": "embedder", "input": f"Chunk {number}. " + " ".join(DOCUMENTS)})


class TensorTriton(Servers):
    models = ("doubler",)
    health_path = "/v2/health/ready"
    client = (TRITON / "venv/bin/python", HERE / "textless_clients.py", "triton")
    check_text = "not run"

    def start_server(self, name: str, host: str) -> None:
        model = self.fleet.folder / name / "doubler"
        (model / "1").mkdir(parents=True)
        shutil.copy(HARNESS / "models/doubler.pbtxt", model / "config.pbtxt")
        shutil.copy(HARNESS / "models/doubler.py", model / "1/model.py")
        self.fleet.launch_triton(name, host, model.parent)

    def calls(self) -> list[Call]:
        pages = ("", "/ready", "/config", "/stats", "/versions/1", "/versions/1/ready")
        return [
            *(Call(path) for path in ("/v2", "/v2/health/live", "/v2/health/ready")),
            *(Call("/v2/models/doubler" + page) for page in pages),
            self.numbered(1),
            Call("/v2/models/doubler/versions/1/infer", self.numbered(2).body),
            Call("/v2/models/doubler/generate", {"X": [1.5, 2.5]}),
            infer([0.5] * 500_000),  # over NGINX's limit
        ]

    def numbered(self, number: int) -> Call:
        return infer([number + 0.5] * 8)


def infer(values: list[float]) -> Call:
    tensor = {"name": "X", "datatype": "FP32", "shape": [1, len(values)], "data": values}
    return Call("/v2/models/doubler/infer", {"inputs": [tensor]})
