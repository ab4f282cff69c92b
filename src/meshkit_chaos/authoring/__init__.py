"""Writing scenario files: lint any kind of file, add a scenario, and copy a pack."""
