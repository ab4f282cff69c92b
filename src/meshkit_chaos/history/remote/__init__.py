"""Pushing to and pulling from a shared remote. Start with ``transfer``."""
