"""The record of past decisions: the hash-chained ``audit`` log, and the decisions that are ``stored`` in the history.

Stored decisions count the renewals of overrides, and never open a gate.
"""
