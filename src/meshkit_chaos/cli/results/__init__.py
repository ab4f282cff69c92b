"""The commands that inspect the results of runs."""
