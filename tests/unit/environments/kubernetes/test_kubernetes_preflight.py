"""Tests for what is rejected before anything changes: by lint, by the plan, and after querying the cluster."""

import asyncio
import json
from pathlib import Path

import pytest
import yaml

from meshkit_chaos.base.errors import DocumentError
from meshkit_chaos.cli.app import run
from meshkit_chaos.environments.kinds.kubernetes.client.resources import KubeObject
from meshkit_chaos.environments.kinds.kubernetes.manifests import read_manifests
from meshkit_chaos.environments.kinds.kubernetes.state import resolve_settings
from meshkit_chaos.scenario.input_files import load_environment_file
from tests.support.environments.kubernetes.kube_test_cluster import (
    EXAMPLE,
    PACK,
    write_environment_file,
)

ETCD = {"statefulset": "etcd", "count": 3}


@pytest.mark.parametrize(
    ("keys", "said"),
    [
        ({"namespace": None}, "needs the key 'namespace' or 'deploy'"),
        ({"deploy": {"manifests": ["k8s"]}}, "gets its own"),
        ({"namespace": "mesh/../other"}, "not a valid namespace name"),
        ({"namespace": "${var.where}"}, "unknown template"),
        ({"members": [ETCD, {"deployment": "web"}]}, "count"),
        ({"members": {"count": 3}}, "statefulset"),
        ({"members": {"deployment": "web", "count": 2}, "stop_by": "scaling"}, "one StatefulSet"),
        ({"members": [ETCD, ETCD]}, "two members are called 'etcd-0'"),
        ({"members": [ETCD, ETCD | {"name": "b"}]}, "listed twice"),
        ({"members": [ETCD | {"container": "a"}, ETCD | {"name": "b", "container": "b"}]}, "cannot share a pod"),
        ({"members": [ETCD | {"container": "a"}, ETCD | {"name": "b", "container": "b", "count": 2}]}, "2 replicas here"),
        ({"members": "etcd"}, "a mapping such as"),
        ({"pause_helper": {"namespace": "tools"}}, "has no image"),
        ({"host": "etcd.mesh.svc"}, "all members would have the host"),
        ({"ports": ["client"]}, "need numbers"),
        ({"metrics": {"url": "http://${member.pod}/metrics"}}, "available only in checks and commands"),
    ],
)
def test_lint_reports_invalid_kubernetes_environments(tmp_path: Path, keys: KubeObject, said: str) -> None:
    """Each mistake in the environment file is reported with its line."""
    with pytest.raises(DocumentError, match=rf"staging.yaml:\d+.*{said}"):
        load_environment_file(write_environment_file(tmp_path, **keys))


HELM_OUTPUT = """---
# Source: nothing
---
{apiVersion: v1, kind: Pod, metadata: {name: test, annotations: {helm.sh/hook: test}}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: peers, namespace: meshkit-chaos-namespace}
data: {peer: etcd.meshkit-chaos-namespace.svc, since: 2026-01-02}
"""


def load_manifest_bodies(folder: Path, path: str) -> list[KubeObject]:
    description = load_environment_file(write_environment_file(folder, namespace=None, deploy={"manifests": [path]}))
    return [one.body for one in asyncio.run(read_manifests(resolve_settings(description, "X")))]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_helm_output_is_read_in_any_encoding(tmp_path: Path, encoding: str) -> None:
    """The run's namespace is substituted, the chart's tests are dropped, and dates stay strings."""
    (tmp_path / "my chart.yaml").write_text(HELM_OUTPUT, encoding=encoding, newline="\r\n")
    assert [one["data"] for one in load_manifest_bodies(tmp_path, "my chart.yaml")] == [
        {"peer": "etcd.meshkit-chaos-run-x.svc", "since": "2026-01-02"}
    ]


def test_env_rbac_prints_policies_before_roles(capsys: pytest.CaptureFixture[str]) -> None:
    """The YAML and JSON outputs agree. Other kinds of environment give an error."""
    pack = ["env", "rbac", "--file", str(PACK / "chaos-scenarios.yaml")]
    argv = [*pack, "--env", str(EXAMPLE / "deployed.yaml"), "--account", "ci:chaos"]
    assert run(argv) == 0
    documents = list(yaml.safe_load_all(capsys.readouterr().out))
    assert run([*argv, "--format", "json"]) == 0
    assert json.loads(capsys.readouterr().out)["items"] == documents
    policy = ["ValidatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding"]
    assert [one["kind"] for one in documents] == [*policy * 6, "ServiceAccount", "ClusterRole", "ClusterRoleBinding"]
    assert run(pack) == run([*argv, "--account", "it's"]) == 4


def test_env_rbac_covers_several_files(capsys: pytest.CaptureFixture[str]) -> None:
    """Their order does not matter, and they must share an environment."""
    main, network = (f"--file={PACK}/chaos-scenarios{suffix}.yaml" for suffix in ("", "-network"))

    def output(*files: str) -> str:
        assert run(["env", "rbac", *files, "--env", str(EXAMPLE / "running.yaml")]) == 0
        return capsys.readouterr().out

    assert output(main) != output(main, network) == output(network, main)
    assert run(["env", "rbac", main, network]) == 4
    assert "different environments" in capsys.readouterr().err
