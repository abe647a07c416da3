"""The suite named fleet."""
