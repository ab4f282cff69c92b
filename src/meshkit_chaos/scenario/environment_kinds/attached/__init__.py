"""The ``attached`` environment kind: a running system that is controlled by the user's commands."""
