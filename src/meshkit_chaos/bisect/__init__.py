"""Finds the commit that caused a failure, and compares two commits, by building and running them.

Start with ``search`` or ``compare``.
"""
