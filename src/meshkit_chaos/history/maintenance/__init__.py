"""Verifying, repairing and pruning a history. Start with ``verification``."""
