"""Tests of Rhumb with real engines and SDKs. Each has a make target."""
