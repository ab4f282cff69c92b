"""What generated pipelines need from a repository and its runners: clusters, secrets and programs."""
