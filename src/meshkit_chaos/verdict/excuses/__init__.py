"""Decides whether trouble in the test setup explains a missed objective. Start with ``findings``."""
