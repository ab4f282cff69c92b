"""Starts, stops, observes and upgrades the members' containers. Start with ``lifecycle``."""
