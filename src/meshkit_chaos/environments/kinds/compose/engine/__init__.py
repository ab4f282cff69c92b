"""Talks to the Docker Engine. Start with ``client``."""
