"""Reads YAML with positions, validates it against pydantic models, and reports problems. Start with ``parser``."""
