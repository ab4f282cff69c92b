"""Evaluates each type of objective (SLO). Start with ``dispatch``."""
