"""Finds lasting changes in past results, and compares two sets of results. Start with ``changes`` or ``comparison``."""
