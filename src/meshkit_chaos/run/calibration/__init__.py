"""Takes every member down, and checks that each indicator detects the outage. Start with ``runner``."""
