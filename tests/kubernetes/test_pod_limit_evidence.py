"""Tests that a CPU or memory limit on a pod counts as effective only if the member hit it."""

from __future__ import annotations

import asyncio
import shutil
import subprocess
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from kube_test_cluster import ACCOUNT, MINUTE, STEPS, async_test, fake_cluster_in, plan_of

from meshkit_chaos.environments.kinds.kubernetes.actions.cgroup_counters import CgroupSample
from meshkit_chaos.environments.kinds.kubernetes.actions.resource_usage_monitor import build_meter_pod
from meshkit_chaos.environments.kinds.kubernetes.client.api_resource_types import KubeObject
from meshkit_chaos.environments.kinds.kubernetes.driver import DRIVER
from meshkit_chaos.environments.kinds.kubernetes.environment import KubernetesEnvironment
from meshkit_chaos.environments.kinds.kubernetes.fake.kubelet_and_controllers import is_running
from meshkit_chaos.environments.kinds.kubernetes.pinned_cluster_state import resolve_settings
from meshkit_chaos.environments.kinds.kubernetes.rbac_manifest_generator import build_rbac_manifests
from meshkit_chaos.environments.kinds.kubernetes.required_features_and_permissions import ClusterNeed, find_cluster_needs
from meshkit_chaos.faults import CATALOGUE, Aim, Pause, Resume
from meshkit_chaos.faults.effect_evidence import InjectionProof
from meshkit_chaos.faults.member_impairment_types import NOT_MEASURED

MEMBER = "etcd-2"
UID = "aebfc66c-bc9c-4703-bc78-1309b965d6c4"
ID = "5" * 64


async def inject(mesh: KubernetesEnvironment, kind: str, node: str = "a", **parameters: str) -> InjectionProof:
    fault = CATALOGUE[kind]
    given = fault.completed(parameters or STEPS[kind]["with"])
    aim = Aim(node=node, targets=(MEMBER,), members=mesh.capabilities().members, parameters=given, lasting=MINUTE)
    proof = InjectionProof(fault, aim, await mesh.observe(), tolls=False)
    await mesh.pull_together(fault.inject(aim), lasting=MINUTE)
    return proof


async def wait_for_outcome(mesh: KubernetesEnvironment, proof: InjectionProof) -> str:
    """Wait for enough samples, and return whether the limit was met, not met or unmeasured."""
    async with asyncio.timeout(30):
        while True:
            proof.observe(await mesh.observe(), now=0)
            missing = proof.members[MEMBER].missing
            if "too few samples" not in missing:
                return "unmeasured" if missing.startswith(NOT_MEASURED) else "not met" if missing else "met"
            await asyncio.sleep(0.05)


@pytest.mark.parametrize(
    ("fault", "behaviour", "keys", "expected"),
    [
        ("cpu-pressure", {}, {}, "met"),
        ("cpu-pressure", {"cpu_demand": "100m"}, {}, "not met"),
        ("cpu-pressure", {}, {"pause_helper": None}, "unmeasured"),
        ("cpu-pressure", {"baseline": True}, {}, "unmeasured"),
        ("memory-pressure", {"metrics_server": False}, {}, "met"),
        ("memory-pressure", {"memory_demand": "40Mi"}, {}, "not met"),
        ("memory-pressure", {}, {"pause_helper": None}, "unmeasured"),
    ],
    ids=str,
)
@async_test
async def test_limit_takes_effect_only_if_it_was_hit(
    tmp_path: Path, fault: str, behaviour: dict[str, Any], keys: KubeObject, expected: str
) -> None:
    """The plan warns if and only if the limit cannot be measured, and no helper pod is left."""
    async with fake_cluster_in(tmp_path, **behaviour) as world:
        mesh = world.open(**keys)
        plan = plan_of(mesh.state.description, fault)
        await mesh.claim(plan)
        assert bool(await asyncio.to_thread(DRIVER.find_plan_warnings, [plan])) == (expected == "unmeasured")
        proof = await inject(mesh, fault)
        assert await wait_for_outcome(mesh, proof) == expected
        await mesh.pull_together(proof.fault.revert(proof.aim), lasting=MINUTE)
        await world.until_only("Lease")


@async_test
async def test_roles_without_the_helper_still_run_the_fault(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, golden) -> None:
    """The plan names the missing permissions, and the limit's effect is reported as unmeasured."""
    async with fake_cluster_in(tmp_path) as world:
        monkeypatch.setenv("KUBECONFIG", str(world.cluster.write_kubeconfig(ACCOUNT)))
        mesh = world.open()
        plan = plan_of(mesh.state.description, "cpu-pressure")
        settings = resolve_settings(plan.environment)
        needs = set(find_cluster_needs(plan.environment, settings, [plan.scenario])) - {ClusterNeed.METERING}
        await world.cluster.apply(build_rbac_manifests(settings, needs, account=("mesh", "meshkit-chaos")), "mesh")
        await mesh.claim(plan)
        (warning,) = await asyncio.to_thread(DRIVER.find_plan_warnings, [plan])
        assert warning == golden
        assert await wait_for_outcome(mesh, await inject(mesh, "cpu-pressure")) == "unmeasured"


@pytest.mark.parametrize(
    ("reason", "under_limit", "expected"),
    [("OOMKilled", True, "met"), ("OOMKilled", False, "unmeasured"), ("Error", True, "unmeasured")],
)
@async_test
async def test_an_oom_kill_under_the_limit_needs_no_helper(
    tmp_path: Path, reason: str, under_limit: bool, expected: str
) -> None:
    """An OOM kill under the limit is evidence enough, even if the kubelet restarted the container between observations."""
    async with fake_cluster_in(tmp_path) as world:
        mesh, pod = world.open(pause_helper=None), world.pod(MEMBER)
        proof = await inject(mesh, "memory-pressure") if under_limit else None
        await world.cluster.node.crash(pod, reason)
        await world.cluster.objects.until(lambda: is_running(pod))
        assert await wait_for_outcome(mesh, proof or await inject(mesh, "memory-pressure")) == expected


@async_test
async def test_each_limit_is_counted_separately(tmp_path: Path) -> None:
    """Hits under a stricter limit that was removed do not count, and a pause in between does not remove the meter."""
    async with fake_cluster_in(tmp_path) as world:
        mesh = world.open()
        mild, strict = await inject(mesh, "cpu-pressure", share="90%"), await inject(mesh, "cpu-pressure", "b")
        await mesh.pull_together((Pause(MEMBER), Resume(MEMBER)), lasting=MINUTE)
        assert await wait_for_outcome(mesh, strict) == "met"
        await mesh.pull_together(strict.fault.revert(strict.aim), lasting=MINUTE)
        assert await wait_for_outcome(mesh, mild) == "not met"


def sample_of(root: Path, files: dict[str, str], shell: list[str]) -> CgroupSample:
    """Run the meter script on a fake cgroup tree made of ``files``, and return its first sample."""
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(f"{text}\n")
    _, *arguments = build_meter_pod({}, image="any", node="any", pod_uid=UID)["spec"]["containers"][0]["command"]
    with subprocess.Popen([*shell, *arguments, root], stdout=subprocess.PIPE, text=True) as script:
        assert script.stdout is not None
        sample = CgroupSample.parse(script.stdout.readline())
        script.kill()
    assert sample is not None
    return sample


V1 = f"kubepods/burstable/pod{UID}"
V2 = f"kubepods.slice/kubepods-pod{UID.replace('-', '_')}.slice"
LAYOUTS = {
    "version 1": {
        f"cpu,cpuacct/{V1}/{ID}/cpu.stat": "nr_periods 90\nnr_throttled 2\nthrottled_time 7",
        f"cpu,cpuacct/{V1}/{ID}/cpuacct.usage": "1500000000",
        f"cpu,cpuacct/{V1}/cpu.stat": "nr_throttled 1",
        f"memory/{V1}/memory.failcnt": "1",
        f"memory/{V1}/memory.memsw.failcnt": "4",
        f"memory/{V1}/memory.stat": "inactive_file 0",
        f"memory/{V1}/{ID}/memory.usage_in_bytes": "5000",
        f"memory/{V1}/{ID}/memory.stat": "inactive_file 1000\ntotal_inactive_file 1000",
        f"cpu,cpuacct/kubepods/pod{UID[::-1]}/cpu.stat": "nr_throttled 99",
    },
    "version 2, with a sidecar and CRI-O": {
        f"{V2}/cpu.stat": "usage_usec 9000000\nnr_throttled 0",
        f"{V2}/memory.events": "max 104",
        f"{V2}/memory.events.local": "max 0",
        f"{V2}/crio-{ID}.scope/cpu.stat": "usage_usec 1500000\nnr_throttled 3",
        f"{V2}/crio-{ID}.scope/memory.events.local": "high 8\nmax 5\noom 0",
        f"{V2}/crio-{ID}.scope/memory.current": "5000",
        f"{V2}/crio-{ID}.scope/memory.stat": "active_file 70\ninactive_file 1000",
        f"{V2}/crio-conmon-{ID}.scope/cpu.stat": "nr_throttled 99",
        f"{V2}/crio-{'1' * 64}.scope/cpu.stat": "nr_throttled 99",
        f"{V2}/crio-{'1' * 64}.scope/memory.events.local": "max 99",
    },
}


@pytest.mark.parametrize("shell", [["sh"], *([["busybox", "sh"]] if shutil.which("busybox") else [])], ids=" ".join)
@pytest.mark.parametrize("layout", LAYOUTS)
def test_the_script_reads_only_the_members_counters(tmp_path: Path, layout: str, shell: list[str]) -> None:
    """Hits on the pod's own cgroup count. Hits of sidecars, of other pods and from before the first sample do not."""
    sample = sample_of(tmp_path, LAYOUTS[layout], shell)
    empty = replace(sample, groups={})
    assert (sample.cpu_seconds(ID), sample.working_set(ID)) == (1.5, 4000)
    assert [sample.hits_since(first, ID, resource) for first in (empty, sample) for resource in ("cpu", "memory")] == [
        3,
        5,
        0,
        0,
    ]
