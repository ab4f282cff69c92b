"""Environments deploy and observe the system under test, and act on it through levers.

This package does not depend on the fault catalogue.
"""
