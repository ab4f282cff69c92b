"""Runs scenarios side by side, for ``--jobs``. Start with ``pool``."""
