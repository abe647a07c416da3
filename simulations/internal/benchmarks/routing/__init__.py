"""The race against other LLM routers: make bench-routing."""
