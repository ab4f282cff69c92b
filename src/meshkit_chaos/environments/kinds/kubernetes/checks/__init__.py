"""Decides before a run whether the cluster can carry out a plan. Start with ``preflight``."""
