"""Downloads SmolLM2-135M-Instruct in its original format: download.py FOLDER."""

import sys
from pathlib import Path

from huggingface_hub import hf_hub_download

REPOSITORY = "HuggingFaceTB/SmolLM2-135M-Instruct"
REVISION = "12fd25f77366fa6b3b4b768ec3050bf629380bac"
FILES = ("config.json", "tokenizer.json", "tokenizer_config.json", "model.safetensors")


def download(folder: Path) -> None:
    for name in FILES:
        hf_hub_download(REPOSITORY, name, revision=REVISION, local_dir=folder)


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    download(Path(sys.argv[1]))
