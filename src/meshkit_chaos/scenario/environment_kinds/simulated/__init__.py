"""The ``simulated`` environment kind: a system that runs only in virtual time."""
