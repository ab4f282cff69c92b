"""The transactional queue of notifications. Start with ``table``."""
