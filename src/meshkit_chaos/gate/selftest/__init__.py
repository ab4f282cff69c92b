"""Checks that a policy blocks what it should, on a made-up history. Start with ``checks``."""
