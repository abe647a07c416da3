"""The suite named connect."""
