"""The fixtures of this folder."""

from tests.support.environments.kubernetes.fixtures import cancelled_connections, own_kubeconfig

__all__ = ["cancelled_connections", "own_kubeconfig"]
