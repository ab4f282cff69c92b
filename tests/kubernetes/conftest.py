"""The fixtures of the real Kubernetes cluster, and the order of its tests."""

import pytest

from meshkit_chaos.environments.kinds.kubernetes.injector import image_check
from tests.support.environments.cluster.cluster_access import ZONES, Cluster
from tests.support.environments.cluster.cluster_fixtures import cluster, namespace, started_cluster, whole_cluster
from tests.support.environments.cluster.echo_system import HELPER

__all__ = ["cluster", "namespace", "started_cluster", "whole_cluster"]


@pytest.fixture(autouse=True)
def checked_images(started_cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> dict:
    """The tool's results of trying images on nodes. They start with the helper image, which saves each run a pod per node."""
    known = {(f"https://127.0.0.1:{started_cluster.port}", HELPER, node, False): frozenset() for node in ZONES}
    monkeypatch.setattr(image_check, "_missing", known)
    return known


def pytest_itemcollected(item: pytest.Item) -> None:
    """Start a test's timeout once it has the cluster. Until then, it may wait for other tests."""
    item.add_marker(pytest.mark.timeout(func_only=True))


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Run the tests that need the whole cluster last, because each of them waits until all workers are idle."""
    items.sort(key=lambda item: "whole_cluster" in getattr(item, "fixturenames", ()))
