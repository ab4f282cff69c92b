"""Decides whom to notify, queues the notifications and sends them. Start with ``operations``, then ``decisions.results``."""
