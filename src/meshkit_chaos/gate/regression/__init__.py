"""The statistical comparison of a build with earlier releases. Start with ``check``."""
