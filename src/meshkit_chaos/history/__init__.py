"""Stores results for good, and answers queries about them. Start with ``model`` for the values, and ``store`` for importing."""
