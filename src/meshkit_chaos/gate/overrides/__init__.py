"""Approved exceptions for results that did not pass. Start with ``model``, then ``validation``."""
