"""The suite named clients."""
