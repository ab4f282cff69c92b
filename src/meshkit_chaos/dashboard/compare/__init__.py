"""The dashboard page that compares two invocations, releases or runs side by side."""
