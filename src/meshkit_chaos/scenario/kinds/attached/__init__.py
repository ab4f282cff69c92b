"""A mesh that already runs, broken by the operator's commands: its keys, and what it can do."""
