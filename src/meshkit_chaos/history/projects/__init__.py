"""Keeps the projects that share a history apart. Start with ``identity``."""
