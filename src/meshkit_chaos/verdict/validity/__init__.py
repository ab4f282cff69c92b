"""Checks whether a run proves anything, and how it ended. Start with ``checks``."""
