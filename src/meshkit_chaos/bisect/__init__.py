"""Finds the commit that caused a failure, and compares two commits, by building and running them.

Start with ``search`` or ``compare``.

The result of each run is stored, and the probability of each commit and the next run are derived from those results. A search
can therefore be killed and resumed, or shared by exchanging results.
"""
