"""The ``history`` commands. Start with ``commands``."""
