"""The suite named backends. Run it with: python -m suites.backends."""
