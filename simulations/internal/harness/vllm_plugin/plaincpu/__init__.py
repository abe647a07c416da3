"""A vLLM plugin that runs a Llama-shaped model on a CPU, with the wheel that was built for GPUs.

The wheel has CUDA kernels only, so this plugin supplies the forward pass and sampling. The dist-info folder beside it
makes its entry point visible through PYTHONPATH. It uses vLLM's internal classes, so it fits only the pinned version.
"""


def register() -> str:
    return "plaincpu.platform.PlainCPU"
