"""The ``process`` environment kind: members are processes on this machine."""
