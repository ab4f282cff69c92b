"""Decides whom to notify, queues the notifications and sends them. Start with ``operations``, then ``decisions.results``.

Notifications are decided after a command has imported all its results, and are about causes, not individual results. Each
becomes a row in the outbox. One sender claims the row, marks it as in flight before sending, and records the response. A
channel makes a single attempt. Retries, lookups, rate limits and ordering belong to the outbox, so they are the same for all
channels.
"""
