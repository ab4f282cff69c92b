"""The ``process`` environment kind, whose members are processes on this machine."""
