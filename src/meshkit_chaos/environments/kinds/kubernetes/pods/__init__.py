"""Observes and contacts the members' pods. Start with ``members``."""
