"""Runs programs on this machine, and finds them again after a crash. Start with ``subprocess``."""
