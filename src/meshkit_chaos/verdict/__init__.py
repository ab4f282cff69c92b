"""Evaluates the record of a run and gives its verdict, without touching the system.

Start with ``model``, then ``evaluation``.

A run has three separate results: its outcome (completed, aborted or crashed), its verdict, and the state of its environment
(clean or dirty). Within a run, ``invalid > fail > inconclusive > pass``. Adding a finding never improves a verdict, and a run
without findings is inconclusive. A control run, which has no faults, changes no verdict.
"""
