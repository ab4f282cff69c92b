"""Tests for the etcd pack and every action on the cluster of MESHKIT_CHAOS_TEST_KUBECONFIG, as its administrator.

One node is enough, and everything happens in namespaces that the runs create and delete. MESHKIT_CHAOS_TEST_ETCD_IMAGE and
MESHKIT_CHAOS_TEST_HELPER_IMAGE override the images. MESHKIT_CHAOS_TEST_HOST_PATH names a directory on the single node, for
clusters without a storage class. A feature that the cluster is correctly reported to lack is an expected failure.
"""

from __future__ import annotations

import os
import re
import sys
from pathlib import Path

import pytest
import yaml
from kube_test_cluster import (
    EXAMPLE,
    STEPS,
    assert_faults_took_effect_and_reverted,
    async_test,
    copy_pack_file,
    environment_in,
    example_manifests,
    run_cli,
    scenarios_of_pack,
    write_environment_file,
    write_json,
    write_scenario_file,
)

from meshkit_chaos.environments.kinds.kubernetes.client.api_resource_types import KubeObject
from meshkit_chaos.faults import (
    Stop,
)

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]
MISSING_FEATURE_PATTERN = r"sch_netem|(Chaos Mesh|metrics-server) is not installed|cannot resize pods|violates PodSecurity"
PACK_SCENARIOS = [
    (file, name) for file in ("chaos-scenarios.yaml", "chaos-scenarios-network.yaml") for name in scenarios_of_pack(file)
]


@pytest.fixture
def keys(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> KubeObject:
    """The environment keys of the example's deployed etcd, adapted to this cluster."""
    monkeypatch.setenv("KUBECONFIG", str(Path(os.environ["MESHKIT_CHAOS_TEST_KUBECONFIG"]).absolute()))
    service, workload = example_manifests()
    pod = workload["spec"]["template"]["spec"]
    pod["containers"][0]["image"] = os.environ.get("MESHKIT_CHAOS_TEST_ETCD_IMAGE", pod["containers"][0]["image"])
    if folder := os.environ.get("MESHKIT_CHAOS_TEST_HOST_PATH"):
        del workload["spec"]["volumeClaimTemplates"]
        pod["volumes"] = [{"name": "data", "hostPath": {"path": folder, "type": "DirectoryOrCreate"}}]
    (tmp_path / "k8s").mkdir()
    write_json(tmp_path / "k8s" / "etcd.json", {"kind": "List", "items": [service, workload]})
    example = yaml.safe_load((EXAMPLE / "deployed.yaml").read_bytes())
    helper = {"image": os.environ.get("MESHKIT_CHAOS_TEST_HELPER_IMAGE", example["pause_helper"]["image"])}
    return example | {"namespace": None, "pause_helper": helper, "lever_timeout": "20s"}


async def run_on_cluster(folder: Path, *words: str) -> None:
    code, output = await run_cli(folder, "run", *words, "--env", "staging.yaml", "--out", "out")
    sys.stdout.write(output)
    assert code in {0, 1, 2}, "something was left behind, or the command itself failed"
    if lack := re.search(MISSING_FEATURE_PATTERN, " ".join(output.split())):
        pytest.xfail(f"this cluster: {lack[0]}")
    assert_faults_took_effect_and_reverted(folder / "out", runs=1)


@pytest.mark.parametrize(("file", "name"), PACK_SCENARIOS)
@async_test
async def test_pack_scenario_takes_effect_and_is_reverted(tmp_path: Path, keys: KubeObject, file: str, name: str) -> None:
    """The faults take effect and are reverted. The verdict is only printed, since etcd's speed there is not under test."""
    write_environment_file(tmp_path, **keys)
    copy_pack_file(tmp_path, file)
    await run_on_cluster(tmp_path, name, "--file", file)


@pytest.mark.parametrize(
    ("fault", "more"),
    [
        *((fault, {}) for fault in ("restart", "cpu-pressure", "memory-pressure")),
        *((fault, {"stop_by": "eviction"}) for fault in ("stop", "rolling-restart")),
        ("stop", {"stop_by": "scaling"}),
        ("rolling-restart", {"reach": "port-forward"}),
    ],
    ids=str,
)
@async_test
async def test_action_outside_the_pack_takes_effect_and_is_reverted(
    tmp_path: Path, keys: KubeObject, fault: str, more: KubeObject
) -> None:
    """Each action that the pack does not use also takes effect and is reverted."""
    write_environment_file(tmp_path, **keys | more)
    tight = {
        "cpu-pressure": {"with": {"share": "1%"}, "hold": "6s"},
        "memory-pressure": {"with": {"left": "512kb"}, "hold": "30s"},
    }
    write_scenario_file(tmp_path, trial=[STEPS[fault] | tight.get(fault, {})])
    await run_on_cluster(tmp_path)


@async_test
async def test_a_run_on_a_running_mesh_cleans_up_after_a_dead_one(tmp_path: Path, keys: KubeObject) -> None:
    """The run waits for the Lease to expire, and finds the member restored that the dead run had stopped."""
    dead = environment_in(tmp_path, **keys | {"stop_by": "scaling"})
    try:
        await dead.deploy()
        await dead.pull(Stop("etcd-2"))
        assert dead.scope.lease._renewing is not None
        dead.scope.lease._renewing.cancel()
        write_environment_file(tmp_path, **keys | {"deploy": None, "namespace": dead.scope.namespace})
        write_scenario_file(tmp_path, trial=[STEPS["rolling-restart"]])
        await run_on_cluster(tmp_path, "--wait", "2m")
    finally:
        left = await dead.teardown()
        await dead.close()
    assert not left
