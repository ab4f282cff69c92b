"""Calibration of indicators: take every member down, and check that each indicator detects the outage."""
