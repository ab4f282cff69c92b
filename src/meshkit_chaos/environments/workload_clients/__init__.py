"""The clients that send a workload's operations to real members: as request templates, or through the user's program."""
