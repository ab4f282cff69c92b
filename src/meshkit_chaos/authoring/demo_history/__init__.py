"""The generated history of ``demo --history``: simulated nightly runs with their notifications and gate decisions."""
