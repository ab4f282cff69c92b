"""Small modules that every package uses: errors, clocks, logging, files, git and text. Start with ``errors``."""
