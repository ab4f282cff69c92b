"""The commands for writing and checking scenarios."""
