"""Undoes faults and verifies the result, also after the runner has died.

Start with ``undo``, then ``watchdog`` and ``recover``.
"""
