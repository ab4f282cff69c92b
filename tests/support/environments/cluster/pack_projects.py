"""Deploys the examples on the test cluster, and runs the commands that a new user would type."""

import os
import re
import subprocess
import sys
from pathlib import Path

from tests.support.environments.cluster.cluster_access import Namespace
from tests.support.environments.cluster.echo_system import HELPER, grant_view
from tests.support.paths import ROOT

EXAMPLES = {
    "etcd": ("etcd/kubernetes/k8s/etcd.yaml", "localhost/etcd:1", ("etcd",)),
    "redis-sentinel": ("redis-sentinel-kubernetes/redis.yaml", "localhost/redis:1", ("redis", "sentinel")),
    "meshkit": ("meshkit-kubernetes/stand-in.yaml", HELPER, ("node", "leases")),
}
"""The manifest, image and StatefulSets for each pack."""


def run_cli(folder: Path, kubeconfig: Path, *words: object) -> subprocess.CompletedProcess[str]:
    argv, variables = [sys.executable, "-m", "meshkit_chaos", *map(str, words)], os.environ | {"KUBECONFIG": str(kubeconfig)}
    return subprocess.run(argv, cwd=folder, env=variables, capture_output=True, text=True, check=False, start_new_session=True)


def init_as_viewer(namespace: Namespace, folder: Path, *options: str) -> None:
    """Run ``init`` with an account that can only read."""
    done = run_cli(folder, grant_view(namespace), "init", *options, "--helper-image", HELPER)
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


def least_privilege(namespace: Namespace, folder: Path, *selection: str) -> Path:
    """Return a kubeconfig for the account from ``env rbac``."""
    printed = run_cli(folder, namespace.kubeconfig, "env", "rbac", *selection)
    assert printed.returncode == 0, printed.stderr
    namespace.apply(printed.stdout)
    return namespace.kubeconfig_for("meshkit-chaos")
