"""Builds the binaries under test, and verifies that they are native code. Start with ``verification``."""
