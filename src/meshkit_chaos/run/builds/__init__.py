"""Builds the system under test: the checkout, its last release, or any commit in a temporary worktree.

Start with ``native``, then ``cache``.

A build of another commit replaces only binaries and images. ``unvaried_changes`` lists the other files that changed, and a
declared one prevents an all-clear.
"""
