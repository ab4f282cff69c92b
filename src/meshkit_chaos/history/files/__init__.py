"""The kinds of file that a history stores. Start with ``bundles`` and ``records``."""
