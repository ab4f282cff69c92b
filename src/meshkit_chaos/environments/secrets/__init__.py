"""Reads secrets, and keeps them out of the results. Start with ``resolution``."""
