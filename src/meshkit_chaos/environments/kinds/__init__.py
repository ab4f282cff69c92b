"""The implementations of the environment kinds: one package each, behind the interface in ``driver``."""
