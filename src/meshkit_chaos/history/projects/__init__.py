"""Keeps the projects that share a history apart. Start with ``identity``.

Each has its own tables and files, so no query has to filter by project.
"""
