"""The suite of make test-connect."""
