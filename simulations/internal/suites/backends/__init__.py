"""The suite of make test-backends. Run it with: python -m suites.backends."""
