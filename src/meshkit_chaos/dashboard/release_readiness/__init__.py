"""The dashboard's home page, which shows whether each module of a release is ready, and what blocks it."""
