"""What the issue tracker channels share: one ticket for each failure cause. Start with ``lifecycle``."""
