"""The dashboard page for the release gate: its decision on the newest build, the overrides and the gate log."""
