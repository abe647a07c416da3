"""The race across regions."""
