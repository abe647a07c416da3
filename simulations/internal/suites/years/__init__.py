"""Moves the clock of live fleets through twenty years."""
