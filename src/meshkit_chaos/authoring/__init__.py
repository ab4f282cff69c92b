"""Tools for scenario authors: lint any type of file, add a scenario, copy a pack, and derive files from a running system.

Start with ``lint`` or ``new_scenario``.
"""
