"""The append-only journal and the samples that a run records. Start with ``events``."""
