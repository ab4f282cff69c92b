"""A mesh in Kubernetes: seen and reached through the API server, broken by objects that the cluster itself takes back."""
