"""Scenario tests, which check a scenario's verdict against a simulated system. Start with ``model``."""
