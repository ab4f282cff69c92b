"""Finds out whether a run would disturb the user's own stack. Start with ``project``."""
