"""Where runs execute: an environment that is deployed for each run, simulated, or already up. Start with ``opening``."""
