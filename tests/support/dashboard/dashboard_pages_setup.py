"""Builders, fixtures and sample values for ``test_dashboard_pages.py`` and the tests that build on it."""

NIGHTLY_POLICY = b"""version: 1
match: commit
requirements: [{id: all, scenarios: ["*"]}]
nightly: {cron: "0 2 * * *", grace: 1h}
"""
HOSTILE = "<script>alert(1)</script>\"'><img src=x onerror=alert(2)>&amp;\x1b[2J\u202e"
