"""Checks a workload's history against a consistency model. Start with ``registry``."""
