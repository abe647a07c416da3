"""Runs Rhumb in front of real vLLM. __main__.py lists the steps."""
