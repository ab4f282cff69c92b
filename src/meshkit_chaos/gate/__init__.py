"""Decides whether a build may be released.

Start with ``check``, which reads the inputs, and ``evaluation``, which gathers the evidence and applies the rules.
"""
