"""Checkers that find lost writes, stale reads and other anomalies in a history of client operations. Pure."""
