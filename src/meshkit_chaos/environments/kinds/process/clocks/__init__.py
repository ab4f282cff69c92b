"""Per-member clocks: giving a running program a different time from the machine's, and measuring the result."""
