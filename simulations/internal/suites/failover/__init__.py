"""The suite of make test-clients."""
