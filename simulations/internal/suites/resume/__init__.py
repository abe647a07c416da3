"""The suite named resume."""
