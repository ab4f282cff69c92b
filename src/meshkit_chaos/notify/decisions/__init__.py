"""Decides which notifications an event needs, without sending any. Start with ``results``."""
