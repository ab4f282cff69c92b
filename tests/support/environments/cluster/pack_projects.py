"""Deploys the examples on the test cluster, and runs the commands that a new user would type."""

import contextlib
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from tests.support.environments.cluster.cluster_access import Namespace
from tests.support.paths import ROOT

HELPER_IMAGE = "localhost/helper:1"
EXAMPLES = {
    "etcd": ("etcd/kubernetes/k8s/etcd.yaml", "localhost/etcd:1", ("etcd",)),
    "redis-sentinel": ("redis-sentinel-kubernetes/redis.yaml", "localhost/redis:1", ("redis", "sentinel")),
    "meshkit": ("meshkit-kubernetes/stand-in.yaml", HELPER_IMAGE, ("node", "leases")),
}
"""The manifest, image and StatefulSets for each pack."""


def run_cli(folder: Path, kubeconfig: Path, *words: object) -> subprocess.CompletedProcess[str]:
    argv, variables = [sys.executable, "-m", "meshkit_chaos", *map(str, words)], os.environ | {"KUBECONFIG": str(kubeconfig)}
    return subprocess.run(argv, cwd=folder, env=variables, capture_output=True, text=True, check=False)


def init_as_viewer(namespace: Namespace, folder: Path, *options: str) -> None:
    """Run ``init`` with an account that can only read."""
    namespace.kubectl("create", "rolebinding", "viewer", "--clusterrole=view", f"--serviceaccount={namespace.name}:default")
    done = run_cli(folder, namespace.kubeconfig_for("default"), "init", *options, "--helper-image", HELPER_IMAGE)
    assert done.returncode == 0, done.stderr


def deploy_and_init(namespace: Namespace, folder: Path, pack: str) -> None:
    """Deploy a pack's example, and create a project for it in ``folder``."""
    manifest, image, workloads = EXAMPLES[pack]
    if pack == "meshkit":
        code = (ROOT / "src/meshkit_chaos/packs/meshkit").glob("*.py")
        namespace.kubectl("create", "configmap", "stand-in", *(f"--from-file={file}" for file in code))
    namespace.apply(re.sub(r"image: \S+", f"image: {image}", (ROOT / "examples" / manifest).read_text()))
    init_as_viewer(namespace, folder, "--mesh", pack, *(f"--from=sts/{name}" for name in workloads))
    if pack == "meshkit":  # as the example's README says
        environment = folder / "chaos-environment.yaml"
        environment.write_text(f"{environment.read_text()}accept_risks: [data-loss]\n")
    for name in workloads:
        namespace.wait_ready(f"statefulset/{name}")


@contextlib.contextmanager
def least_privilege(namespace: Namespace, folder: Path, *selection: str) -> Iterator[Path]:
    """Yield a kubeconfig for the account from ``env rbac``. Its cluster-wide objects would outlive the namespace."""
    printed = run_cli(folder, namespace.kubeconfig, "env", "rbac", *selection)
    assert printed.returncode == 0, printed.stderr
    try:
        namespace.apply(printed.stdout)
        yield namespace.kubeconfig_for("meshkit-chaos")
    finally:
        namespace.kubectl("delete", "--filename=-", "--ignore-not-found", "--wait=false", stdin=printed.stdout)
