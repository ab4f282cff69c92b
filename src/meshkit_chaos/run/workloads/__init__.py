"""The clients that send operations to the system during a run. Start with ``runner``."""
