"""Checks on real engines which requests an untuned gateway holds back, and where it sends them."""
