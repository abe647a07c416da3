"""Measurements of Rhumb beside other proxies and routers."""
