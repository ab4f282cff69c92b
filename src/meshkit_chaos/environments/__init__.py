"""Deploys or attaches to the system under test, and acts on its members. Start with ``protocol``, then ``kinds.driver``."""
