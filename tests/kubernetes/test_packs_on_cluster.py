"""``init`` and the packs on a real cluster, with only the account from ``env rbac``."""

from pathlib import Path

from tests.support.environments.cluster.cluster_access import Namespace
from tests.support.environments.cluster.pack_projects import deploy_and_init
from tests.support.environments.cluster.pack_verdicts import check_file


def test_from_a_kubeconfig_to_a_true_verdict(namespace: Namespace, tmp_path: Path) -> None:
    """``init`` needs only read access, and etcd's smoke test gives the true verdict from inside the cluster."""
    deploy_and_init(namespace, tmp_path, "etcd")
    check_file(namespace, tmp_path / "chaos-scenarios.yaml", tag="smoke", reach="direct")
