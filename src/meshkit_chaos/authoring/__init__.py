"""Tools for scenario authors: lint any type of file, add a scenario, and copy a pack."""
