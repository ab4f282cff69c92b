"""The dashboard page for one run: its timeline, its findings and the logs of its members."""
