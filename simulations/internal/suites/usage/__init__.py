"""The suite of make test-usage."""
