"""The ``attached`` environment kind: a system that is already running, controlled by user-configured commands."""
