"""Turns a results directory into what the history stores. Start with ``evaluation``."""
