"""Combines the verdicts of repeated runs into those of a scenario and an invocation. Start with ``scenario``."""
