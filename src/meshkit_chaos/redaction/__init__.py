"""Decides what is a secret, and keeps it out of everything that is stored or sent.

A *declared* secret is listed under ``secrets``. A *credential* is recognised by its position or its name. Both are removed
before a run is recorded, and reports, the history and notifications are derived from that record.
"""
