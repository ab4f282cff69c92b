"""Builds the frozen models from validated YAML, and lints each key on the way. Start with ``scenarios``."""
