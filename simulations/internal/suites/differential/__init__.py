"""The suite of make test-engines."""
