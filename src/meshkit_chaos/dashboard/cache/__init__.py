"""Caches that outlive a request: the results of history queries, and the gate's decision."""
