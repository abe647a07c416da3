"""The suite of make test-caches."""
