"""Ways of grouping and reading stored results, which the gate, notifications and the dashboard share.

Start with ``clusters``.
"""
