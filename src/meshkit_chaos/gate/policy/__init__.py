"""The policy file: what a release requires. Start with ``model``."""
