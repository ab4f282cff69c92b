"""Members are pods. Start with ``driver``, then ``environment``.

Pods outlive the runner and its machine, so the undo records are on the run's Lease, and any run that finds an expired Lease
cleans up.
"""
