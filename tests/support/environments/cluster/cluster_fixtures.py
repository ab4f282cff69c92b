"""Fixtures that share one real Kubernetes cluster between all tests and workers of a pytest run.

To use them in another directory, import all four, as ``conftest.py`` does here.
"""

import contextlib
import fcntl
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.environments.cluster.cluster_access import ZONES, Cluster, Namespace
from tests.support.environments.cluster.private_cluster import missing_requirements, start_keeper
from tests.support.environments.polling import eventually


@contextlib.contextmanager
def _locked(path: Path, mode: int = fcntl.LOCK_EX) -> Iterator[None]:
    with path.open("ab") as file:
        fcntl.flock(file, mode)
        yield


@pytest.fixture(scope="session")
def started_cluster(tmp_path_factory: pytest.TempPathFactory, pytestconfig: pytest.Config) -> Cluster:
    """The run's cluster, without a lock. The keeper removes the cluster after pytest's main process ends."""
    if missing := missing_requirements():
        pytest.skip(f"needs {', '.join(missing)}; .ci/install installs the programs")
    if existing := os.environ.get("MESHKIT_CHAOS_TEST_CLUSTER"):
        return Cluster.attach(Path(existing))
    is_worker, temporary = hasattr(pytestconfig, "workerinput"), tmp_path_factory.getbasetemp()
    folder = (temporary.parent if is_worker else temporary) / "cluster"
    with _locked(folder.with_suffix(".lock")):
        if (folder / "cluster.json").exists():
            return Cluster.attach(folder)
        log = folder.with_suffix(".log")
        assert not log.exists(), f"the cluster did not start:\n{log.read_text()}"
        return start_keeper(folder, owner=os.getppid() if is_worker else os.getpid())


@pytest.fixture
def cluster(started_cluster: Cluster, request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """The cluster, shared with other tests unless the test also uses ``whole_cluster``."""
    mode = fcntl.LOCK_EX if "whole_cluster" in request.fixturenames else fcntl.LOCK_SH
    with contextlib.ExitStack() as stack:
        # Without the queue, overlapping shared locks could keep an exclusive test waiting until its timeout.
        with _locked(started_cluster.folder / "queue.lock"):
            stack.enter_context(_locked(started_cluster.folder / "use.lock", mode))
        yield started_cluster


@pytest.fixture
def whole_cluster(cluster: Cluster) -> Iterator[Cluster]:
    """The cluster for a test that disturbs nodes or the control plane. Cordons and taints are removed afterwards."""
    yield cluster
    cluster.kubectl("patch", "node", *ZONES, '--patch={"spec": {"unschedulable": null, "taints": null}}')
    cluster.wait_for_nodes()


@pytest.fixture
def namespace(cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Namespace]:
    """A new namespace, which is also the default namespace of KUBECONFIG."""
    name = cluster.request("POST", "/api/v1/namespaces", {"metadata": {"generateName": "test-"}})["metadata"]["name"]
    path = f"/api/v1/namespaces/{name}"
    kubeconfig = cluster.write_kubeconfig(tmp_path / f"{name}.kubeconfig", namespace=name)
    monkeypatch.setenv("KUBECONFIG", str(kubeconfig))
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
    eventually(lambda: cluster.request("GET", f"{path}/serviceaccounts/default"), what="the default service account exists")
    yield (created := Namespace(cluster, name, kubeconfig))
    created.clear()
