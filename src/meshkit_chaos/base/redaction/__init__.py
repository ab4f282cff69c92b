"""Keeps secrets out of logs, reports and stored results. Start with ``redactor``."""
