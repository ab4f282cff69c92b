"""The append-only record of a run, which is valid after every line. All results are derived from it."""
