"""What notifications say, independent of any channel. Start with ``content``."""
