"""The public fake of a cluster: an API server on loopback whose pods are the members of another environment.

It checks requests against Kubernetes' published schemas, which needs the package ``kubernetes-validate``. It runs no container
and evaluates no admission policy; what it does in their place was recorded from Kubernetes 1.36 with Chaos Mesh.
"""
