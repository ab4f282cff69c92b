"""A mesh that already runs, broken by the operator's commands: its levers, and how it is opened."""
