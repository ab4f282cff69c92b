"""A small, general Kubernetes API client: kubeconfig, credentials, requests, watches and port-forward."""
