"""Turns the user's Compose files into a private project for one run. Start with ``isolation``."""
