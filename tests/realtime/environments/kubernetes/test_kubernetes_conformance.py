"""Conformance checks of the Chaos Mesh backend for each workload type, running or deployed, and for every fault."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from meshkit_chaos import conformance as kit
from meshkit_chaos.conformance import undo_subprocess_main
from meshkit_chaos.environments.kinds.kubernetes.client.resources import KubeObject
from meshkit_chaos.environments.protocol import Environment
from meshkit_chaos.faults import (
    CATALOGUE,
    LeverCall,
)
from meshkit_chaos.slo.json_codec import encode
from tests.support.environments.kubernetes.kube_test_cluster import (
    DEPLOYED,
    STEPS,
    example_manifests,
    fake_cluster_in,
)

MESHES: dict[str, tuple[list[KubeObject], KubeObject]] = {
    "statefulset": (example_manifests(), {}),
    "deployment": (example_manifests("Deployment"), {"members": {"deployment": "etcd", "count": 3}}),
    "deployed": ([], DEPLOYED),
}


def case_in(folder: Path, mesh: str = "statefulset", fault: str = "") -> kit.Case:
    """Build a conformance case. Only the first mesh is undone by another process, which takes a second to start.

    The others are undone by another object in this process.
    """
    running, keys = MESHES[mesh]

    @asynccontextmanager
    async def opened() -> AsyncIterator[Environment]:
        async with fake_cluster_in(folder, running) as world:
            environment = world.open(**keys)
            if not running:
                await environment.deploy()
            yield environment
            assert await environment.teardown() == ()
            await world.until_only()

    async def elsewhere(environment: Environment, calls: tuple[LeverCall, ...]) -> None:
        if mesh == "statefulset" and not fault:
            await kit.undo_elsewhere(folder / environment.marker, calls)
        else:
            await undo_subprocess_main.main(folder / environment.marker, encode(calls))

    parameters = STEPS.get(fault, {}).get("with", {})
    return kit.Case(
        open=opened,
        fault=CATALOGUE.get(fault),
        parameters=parameters,
        elsewhere=elsewhere,
        tolls=False,
        without=("limit-cpu", "limit-memory", "drain-node"),
    )


@pytest.mark.parametrize("check", kit.checks(case_in(Path())), ids=str)
@pytest.mark.parametrize("mesh", MESHES)
def test_kubernetes_mesh_passes_conformance_checks(tmp_path: Path, mesh: str, check: kit.Check) -> None:
    """Each mesh passes the checks and leaves nothing in the cluster or in the environment behind its pods."""
    kit.hold(check, case_in(tmp_path, mesh))


@pytest.mark.parametrize("check", kit.checks(case_in(Path(), fault="kill")), ids=str)
@pytest.mark.parametrize("fault", STEPS)
def test_each_fault_passes_conformance_checks_on_pods(tmp_path: Path, fault: str, check: kit.Check) -> None:
    """Each fault takes effect and can be reverted from any state."""
    kit.hold(check, case_in(tmp_path, fault=fault))
