"""The faults that need a helper container or a change of limits. Start with ``network``."""
