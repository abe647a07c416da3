"""The race against other LLM routers: make suite NAME=bench-routing."""
