"""Clocks of members: how a running program is given another time than the machine's, and what time it truly has."""
