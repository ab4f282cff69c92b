"""The commands for CI and releases, apart from ``notify``."""
