"""Computes verdicts from records: assumptions, recovery times, objectives and repeats.

A record can be evaluated again at any time. The entry point is ``judge.judge``. Nothing is imported here, so code that only
reads verdicts, such as the gate, loads no evaluator.
"""
