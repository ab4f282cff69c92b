"""Builds the system under test: the checkout, its last release, or any commit in a temporary worktree.

Start with ``native``, then ``cache``.
"""
