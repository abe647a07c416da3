"""The suite of make test-resume."""
