"""The commands that look into a failure."""
