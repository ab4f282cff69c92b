"""The keys of scenario, environment and test files, with their types and descriptions."""
