"""A small client of the Kubernetes API: kubeconfig, credentials, requests, watches and port-forward. It knows no mesh."""
