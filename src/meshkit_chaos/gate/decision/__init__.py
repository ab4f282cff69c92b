"""The three steps of a decision: ``classification``, ``table`` and ``advice``. Start with ``evaluate``."""
