"""The jobs of a CI pipeline.

Each is a sequence of steps, and exits with the most urgent of their codes. Start with ``steps``, then ``run``.
"""
