"""A mesh in Kubernetes as its document describes it, and what can be done to it there."""
