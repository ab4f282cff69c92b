"""Running scenarios from files: open the environment, hold its lease, run, recover, and write the reports."""
