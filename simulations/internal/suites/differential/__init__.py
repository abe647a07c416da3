"""The suite named engines."""
