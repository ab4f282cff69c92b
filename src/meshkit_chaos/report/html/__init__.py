"""The self-contained HTML report. Start with ``page``."""
