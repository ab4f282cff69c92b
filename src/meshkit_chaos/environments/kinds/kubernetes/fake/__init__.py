"""A public fake Kubernetes cluster: an API server on loopback whose pods are the members of another environment.

It validates requests against the published Kubernetes schemas, which needs the package ``kubernetes-validate``. It runs no
containers and evaluates no admission policies. Its behaviour in their place was recorded from Kubernetes 1.36 with Chaos Mesh.
"""
