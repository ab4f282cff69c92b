"""Adapts generated pipelines to a repository. Start with ``repository``."""
