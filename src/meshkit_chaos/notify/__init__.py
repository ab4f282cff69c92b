"""Notifications: turn results into messages, store them in an outbox, and send each one once to its channel."""
