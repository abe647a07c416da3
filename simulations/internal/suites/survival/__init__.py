"""Compares the verdicts of drills with what happens to live fleets."""
