"""The jobs of a CI pipeline.

Each is a sequence of steps, and exits with the most urgent of their codes. Start with ``steps``, then ``run``.

The generated files contain no logic. A job that holds write access works in a temporary checkout of the trusted branch
(``trusted``), so every default that a step finds is a reviewed one.
"""
