"""CI pipelines for GitHub and Azure: generate them, publish results in them, and check a user's own files."""
