"""The dashboard page for one scenario: its results, its recovery times and related events."""
