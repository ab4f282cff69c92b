"""Decides whether a build may be released.

Start with ``check``, which reads the inputs, and ``decision.evaluate``, which applies the rules.
"""
