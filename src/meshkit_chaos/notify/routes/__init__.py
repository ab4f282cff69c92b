"""The routes file, which says which events go to which channels. Start with ``model``."""
