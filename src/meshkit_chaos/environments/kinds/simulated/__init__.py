"""A mesh that exists only in virtual time: its levers, and how it is opened."""
