"""Invocations: select scenarios, run and repeat them in sequence, and log which runs were expected.

The package also runs scenario tests, shrinks failing scenarios, and searches for the worst injection offset.
"""
