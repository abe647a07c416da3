"""The suite named caches."""
