"""Checks of scenarios that the grammar cannot express."""
