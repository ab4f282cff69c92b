"""Tests for what is rejected before anything changes: by lint, by the plan, and after querying the cluster."""

import asyncio
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from meshkit_chaos.base.errors import CannotRun, EnvironmentProblem
from meshkit_chaos.cli.app import run
from meshkit_chaos.environments.kinds.kubernetes.client.resources import KubeObject
from meshkit_chaos.environments.kinds.kubernetes.driver import DRIVER
from meshkit_chaos.environments.kinds.kubernetes.manifests import read_manifests
from meshkit_chaos.environments.kinds.kubernetes.state import resolve_settings
from meshkit_chaos.scenario.input_files import load_environment_file
from tests.support.environments.kubernetes.kube_test_cluster import (
    DEPLOYED,
    PACK,
    STEPS,
    ClusterHarness,
    async_test,
    example_manifests,
    fake_cluster_in,
    plan_of,
    write_environment_file,
    write_json,
    write_scenario_file,
)


@pytest.mark.parametrize(
    ("keys", "step", "said"),
    [
        ({}, {"fault": "pause"}, "add `helper_image:"),
        ({}, {"fault": "udp-blocked"}, "by protocol or port"),
        ({}, {"fault": "packet-loss", "with": {"loss": "10%", "burst": 3}}, "remove `burst`"),
        ({}, {"fault": "disk-full"}, "fill-disk"),
        ({}, {"fault": "kill", "target": {"count": 2}}, "blast radius"),
        ({"stop_by": "scaling"}, {"fault": "stop"}, "stops only the last member"),
    ],
)
def test_plan_rejects_unsupported_steps_without_a_cluster(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], keys: KubeObject, step: KubeObject, said: str
) -> None:
    """The plan names every problem that can be determined from the YAML files alone."""
    write_environment_file(tmp_path, **keys)
    assert run(
        ["plan", "--file", str(write_scenario_file(tmp_path, trial=[{"target": {"count": 1}, "hold": "1s"} | step]))]
    ) in {2, 4}
    assert said in " ".join("".join(capsys.readouterr()).split())


async def unsupported_reasons(world: ClusterHarness, *faults: str | KubeObject, **keys: Any) -> str:
    """Return why the cluster cannot run the faults, and assert that the check changed nothing."""
    plan, before = (
        plan_of(load_environment_file(write_environment_file(world.folder, **keys)), *faults),
        len(world.cluster.objects.changes),
    )
    reasons = await asyncio.to_thread(DRIVER.find_unsupported_faults, plan)
    assert len(world.cluster.objects.changes) == before, "something was touched"
    return "; ".join(reasons)


@async_test
async def test_missing_cluster_features_are_reported(tmp_path: Path) -> None:
    """All missing features are reported together, and only for the faults that need them."""
    async with fake_cluster_in(tmp_path, chaos_mesh="absent") as world:
        reasons = await unsupported_reasons(
            world, "kill", STEPS["kill"] | {"fault": "memory-pressure", "with": {"left": "1mb"}}
        )
        assert re.search(
            "Chaos Mesh is not installed: add `helper_image.*cannot resize.*metrics-server is not installed",
            reasons,
        )
        assert await unsupported_reasons(world, "rolling-restart", accept_risks=["data-loss"]) == ""
        world.cluster.behaviour.chaos_mesh = "webhook down"
        assert re.search(
            "admit a PodChaos: failed calling webhook.*a NetworkChaos", await unsupported_reasons(world, "kill", "latency")
        )


@async_test
async def test_workload_that_differs_from_the_file_is_rejected(tmp_path: Path) -> None:
    """A mismatched workload is rejected, as is a fault that would affect the node."""
    service, workload = example_manifests()
    workload["spec"]["template"]["spec"]["hostNetwork"] = True
    async with fake_cluster_in(tmp_path, [service, workload]) as world:
        reasons = await unsupported_reasons(
            world, "partition", members={"statefulset": "etcd", "count": 5, "container": "main"}
        )
        assert re.search(
            "3 replicas, but the blast radius was planned for 5.*no container main.*would affect the whole node", reasons
        )
        assert "no statefulset etcd in namespace other" in await unsupported_reasons(world, "kill", namespace="other")
        with pytest.raises(EnvironmentProblem, match="no statefulset etcd in namespace other"):
            await world.open(namespace="other").observe()


@async_test
async def test_manifests_outside_the_namespace_are_rejected(tmp_path: Path) -> None:
    """Each offending manifest is named, both when planning and when deploying."""
    items = [
        {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "metadata": {"name": "reader"}},
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "dns", "namespace": "kube-system"}},
        {"apiVersion": "example.org/v1", "kind": "Widget", "metadata": {"name": "one"}},
    ]
    write_json(tmp_path / "all.json", {"kind": "List", "items": items})
    keys = DEPLOYED | {"deploy": {"manifests": ["all.json"]}}
    pattern = (
        "ConfigMap dns .* kube-system.*ClusterRole reader .*cluster-scoped.*does not support Widget.*have no StatefulSet etcd"
    )
    async with fake_cluster_in(tmp_path, []) as world:
        assert re.search(pattern, await unsupported_reasons(world, "kill", **keys))
        with pytest.raises(CannotRun, match=pattern):
            await world.open(**keys).deploy()
        assert not world.cluster.objects.changes


def load_manifest_bodies(folder: Path, path: str) -> list[KubeObject]:
    description = load_environment_file(write_environment_file(folder, namespace=None, deploy={"manifests": [path]}))
    return [one.body for one in asyncio.run(read_manifests(resolve_settings(description, "X")))]


@pytest.mark.parametrize(
    ("name", "text", "said"),
    [
        ("a.yaml", "password: hunter2: x", r"a.yaml:1 is not valid YAML$"),
        ("a.yaml", "- replicas: 3", "document 1 of .* is not a Kubernetes manifest"),
        ("Chart.yaml", "name: etcd", "is a Helm chart"),
        ("kustomization.yaml", "resources: []", "`kubectl kustomize` for .* cannot be run"),
    ],
)
def test_invalid_manifest_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str, text: str, said: str) -> None:
    """The error gives the location of the invalid manifest but not its content."""
    monkeypatch.setenv("PATH", str(tmp_path))
    (tmp_path / "k8s").mkdir()
    (tmp_path / "k8s" / name).write_text(text)
    with pytest.raises((CannotRun, EnvironmentProblem), match=said):
        load_manifest_bodies(tmp_path, "k8s")


@async_test
async def test_traffic_that_would_escape_chaos_mesh_is_rejected(tmp_path: Path) -> None:
    """Overlapping queues, a Service with a cluster IP, and IPv6 would all be reported as injected."""
    async with fake_cluster_in(tmp_path) as world:
        lasting = {key: value for key, value in STEPS["latency"].items() if key != "hold"}
        assert await unsupported_reasons(world, "latency", "packet-loss", lasting, "partition") == ""
        for second in ("latency", "packet-loss", "bandwidth"):
            assert "overlap" in await unsupported_reasons(world, lasting, second)
        world.cluster.objects.get("Service", "mesh", "etcd")["spec"]["clusterIPs"] = ["192.0.2.1"]
        assert "through the Service etcd" in await unsupported_reasons(world, "latency")
        assert await unsupported_reasons(world, "partition") == ""
        world.pod("etcd-1")["status"]["podIPs"] = [{"ip": "2001:db8::1"}]
        assert "IPv6" in await unsupported_reasons(world, "partition")


def test_other_kinds_do_not_import_kubernetes_code() -> None:
    """Neither ``plan`` nor ``env status`` imports Kubernetes modules for other kinds of environment."""
    for words in (["plan"], ["env", "status"]):
        argv = [sys.executable, "-v", "-m", "meshkit_chaos", *words]
        imported = subprocess.run(argv, cwd=PACK, capture_output=True, text=True, check=True).stderr
        assert "import 'meshkit_chaos.environments.kinds.driver'" in imported
        assert not re.findall(r"import '\S*(?:kubernetes|wsproto)", imported)
