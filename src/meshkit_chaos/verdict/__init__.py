"""Evaluates the record of a run and gives its verdict, without touching the system.

Start with ``model``, then ``evaluation``.
"""
