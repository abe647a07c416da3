"""A vLLM platform that needs no compiled kernels."""

from typing import Any

import torch
from vllm.platforms.interface import Platform, PlatformEnum


class PlainCPU(Platform):
    _enum = PlatformEnum.OOT
    device_name = "cpu"
    device_type = "cpu"
    dispatch_key = "CPU"
    dist_backend = "gloo"
    device_control_env_var = "PLAINCPU_DEVICES"
    supported_dtypes = [torch.float32]

    @classmethod
    def check_and_update_config(cls, config: Any) -> None:
        config.parallel_config.worker_cls = "plaincpu.worker.Worker"
        config.scheduler_config.async_scheduling = False

    @classmethod
    def get_device_name(cls, device_id: int = 0) -> str:
        return "cpu"

    @classmethod
    def get_device_total_memory(cls, device_id: int = 0) -> int:
        return 8 << 30

    @classmethod
    def is_pin_memory_available(cls) -> bool:
        return False

    @classmethod
    def inference_mode(cls) -> Any:
        return torch.no_grad()

    def is_sleep_mode_available(self) -> bool:
        return True

    @classmethod
    def do_nothing(cls, *_: Any) -> None:
        pass

    import_kernels = do_nothing
    manual_seed_all = do_nothing
    set_device = do_nothing
    update_block_size_for_backend = do_nothing
