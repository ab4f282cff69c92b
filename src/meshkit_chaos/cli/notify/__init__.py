"""The ``notify`` commands. Start with ``commands``."""
