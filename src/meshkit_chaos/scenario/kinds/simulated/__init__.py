"""A mesh that exists only in virtual time: its keys, and what it can do."""
