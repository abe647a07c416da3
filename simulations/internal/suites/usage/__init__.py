"""The suite named usage."""
