"""The suite of make test-fleet."""
