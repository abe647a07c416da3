"""Stands in for the kernels that copy the KV cache."""

from . import __getattr__ as __getattr__
