"""Runs scenarios.

Start with ``request``, which says what to run, and ``execute``, which carries it out through ``campaign`` and ``engine``.
"""
