"""Builds the binaries under test, and verifies that they are native code. Start with ``verification``.

A run copies a binary into its own directory, verifies the copy, and executes it through the file descriptor that was hashed. A
binary can also be a directory. A member's recorded digest is that of its build, never that of its interpreter.
"""
