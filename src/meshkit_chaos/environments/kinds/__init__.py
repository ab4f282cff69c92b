"""Kinds of environments as they act: a folder for each, behind the interface in ``driver``."""
