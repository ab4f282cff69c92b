"""Builders, fixtures and sample values for ``test_history_reading.py`` and the tests that build on it."""

SCENARIOS = ("a", "b-1", "b-10", "c")
