"""The ``simulated`` environment kind, whose members exist only in virtual time."""
