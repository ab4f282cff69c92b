"""Finds the commit that caused a failure, and compares two commits, by building and running them.

This package implements the ``bisect`` and ``compare`` commands.
"""
