"""The fixtures of the real Kubernetes cluster."""

import pytest

from tests.support.environments.cluster.cluster_fixtures import cluster, namespace, started_cluster, whole_cluster

__all__ = ["cluster", "namespace", "started_cluster", "whole_cluster"]


def pytest_itemcollected(item: pytest.Item) -> None:
    """Start a test's timeout once it has the cluster. Until then, it may wait for a test with a much longer timeout."""
    own = item.get_closest_marker("timeout")
    item.add_marker(pytest.mark.timeout(*(own.args if own else ()), func_only=True), append=False)
