"""Tests scenarios against simulated systems and recorded runs, and proposes such tests. Start with ``files``."""
