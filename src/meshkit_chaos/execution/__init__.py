"""Scenario execution: open the environment, hold its lease, run the scenarios, recover, and write the reports."""
