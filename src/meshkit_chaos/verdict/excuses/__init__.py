"""Decides whether trouble in the test setup explains a missed objective. Start with ``findings``.

An excuse is a measured amount of time. ``causes`` lists when trouble applied and what it can have cost, and ``findings`` is the
only place that applies it. To account for new trouble, add a cause. ``run`` and the gate clear an excused miss by one rule, in
``verdict.repeats.excused_misses``.
"""
