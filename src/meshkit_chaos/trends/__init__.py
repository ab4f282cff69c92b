"""Trends in the run history: results by branch and release, lasting changes, and the builds that may have caused them."""
