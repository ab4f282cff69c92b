"""Generates CI pipelines, and checks them for steps that hide a failure. Start with ``generator`` or ``checks.repository``."""
