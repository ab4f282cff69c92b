"""Which commit did it: builds of commits, runs of them, and what the runs say. Behind ``bisect`` and ``compare``."""
