"""Runs the manual's tutorials and recipes as they are written."""
