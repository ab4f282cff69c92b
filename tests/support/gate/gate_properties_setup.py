"""Builders, fixtures and sample values for ``test_gate_properties.py`` and the tests that build on it."""

OVERRIDE_TEMPLATE = """version: 1
overrides:
  - {id: a, subject: {commit: c0ffee}, scenario: leader-killed, objective: converge-one-leader, accept: %s, reason: r,
     ticket: t, author: ann, approver: bo, created: "2026-11-24", expires: "2026-12-01"}
"""
