"""Helpers to start a fake Kubernetes cluster with a mesh in it, and to open environments on that cluster."""

import asyncio
import copy
import functools
import json
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from meshkit_chaos.base.clock import SystemClock, ulid
from meshkit_chaos.environments.commands.allowlist import build_allowlist, environment_commands
from meshkit_chaos.environments.kinds.driver import EnvironmentRequest
from meshkit_chaos.environments.kinds.kubernetes.client.resources import KubeObject
from meshkit_chaos.environments.kinds.kubernetes.driver import DRIVER
from meshkit_chaos.environments.kinds.kubernetes.environment import KubernetesEnvironment
from meshkit_chaos.environments.kinds.kubernetes.lease import LEASE_DURATION_S
from meshkit_chaos.environments.kinds.simulated.environment import SimulatedEnvironment
from meshkit_chaos.faults import LinkPolicy, Shape
from meshkit_chaos.plan import Plan, capabilities_of, make_plan
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.input_files import load_environment_file, load_scenarios_for
from meshkit_chaos.slo import Duration
from tests.support.environments.kubernetes.fake_cluster.cluster import FakeCluster
from tests.support.environments.kubernetes.fake_cluster.cluster_settings import ClusterBehaviour
from tests.support.paths import ROOT

EXAMPLE = ROOT / "examples" / "etcd" / "kubernetes"
PACK = ROOT / "src" / "meshkit_chaos" / "packs" / "etcd"
MINUTE = Duration.parse("1m")
DEPLOYED: KubeObject = {"namespace": None, "deploy": {"manifests": [str(EXAMPLE / "k8s")]}}
CUT = Shape(member="etcd-0", towards=("etcd-1",), policy=LinkPolicy(cut=True), layer="cut", lasting=MINUTE)
STEPS: dict[str, KubeObject] = {
    kind: {"fault": kind, "target": {"names": ["etcd-2"]}}
    | ({} if "restart" in kind else {"hold": "2s"})
    | ({"with": parameters} if parameters else {})
    for kind, parameters in {
        **dict.fromkeys(("kill", "restart", "stop", "rolling-restart", "partition")),
        "latency": {"delay": "50ms", "jitter": "5ms"},
        "packet-loss": {"loss": "25%"},
        **{kind: {"share": "20%"} for kind in ("corruption", "duplication", "reordering")},
        "bandwidth": {"rate": "256kbit"},
    }.items()
}
"""One step for each fault that the fake cluster supports."""
_DOCUMENT: KubeObject = {
    "version": 1,
    "name": "staging",
    "kind": "kubernetes",
    "namespace": "mesh",
    "members": {"statefulset": "etcd", "count": 3},
    "ports": {"client": 2379},
}
_SIMULATED: KubeObject = {
    "version": 1,
    "name": "backing",
    "kind": "simulated",
    "members": ["node-0", "node-1", "node-2"],
    "simulated": {"election": "1ms", "rejoin": "1ms"},
}
_MANIFESTS = list(yaml.safe_load_all((EXAMPLE / "k8s" / "etcd.yaml").read_bytes()))


def async_test(test: Callable[..., Coroutine[Any, Any, None]]) -> Callable[..., None]:
    """Decorate an async test so that it runs in a new event loop."""

    @functools.wraps(test)
    def run(**fixtures: Any) -> None:
        asyncio.run(test(**fixtures))

    return run


def write_json(path: Path, document: KubeObject) -> Path:
    """Write ``document`` as JSON, without its None values, and return the path."""
    path.write_text(
        json.dumps({key: value for key, value in document.items() if value is not None}, indent=1), encoding="utf-8"
    )
    return path


def write_environment_file(folder: Path, **keys: Any) -> Path:
    """Write the default Kubernetes environment file with ``keys`` overridden, and return its path."""
    return write_json(folder / "staging.yaml", _DOCUMENT | keys)


def write_scenario_file(folder: Path, **steps: list[KubeObject]) -> Path:
    """Write one scenario per list of steps, for the environment from ``write_environment_file``, and return the path."""
    probe = {
        "http": {"url": "http://${member.host}:${member.port.client}/version"},
        "every": "500ms",
        "timeout": "2s",
        "need": "any",
    }
    alike = {
        "steady_state": {"for": "1s", "within": "1m", "indicators": ["answers"]},
        "objectives": [{"recover": "answers", "within": "2s", "disturbance": "optional"}],
        "rollback": {"within": "2m"},
        "timeout": "10m",
    }
    several = [{"id": name, "title": name, "steps": each, **alike} for name, each in steps.items()]
    whole = {"version": 1, "environment": "staging.yaml", "indicators": {"answers": {"probe": probe}}, "scenarios": several}
    return write_json(folder / "chaos-scenarios.yaml", whole)


def plan_of(description: EnvironmentDescription, *faults: str | KubeObject) -> Plan:
    file = write_scenario_file(
        Path(description.path).parent, trial=[STEPS[fault] if isinstance(fault, str) else fault for fault in faults]
    )
    return make_plan(load_scenarios_for(file, description).scenarios[0], description, capabilities_of(description), seed=1)


def example_manifests(kind: str = "StatefulSet") -> list[KubeObject]:
    """Return copies of the example's Service and workload, as a StatefulSet or a Deployment."""
    service, workload = copy.deepcopy(_MANIFESTS)
    if kind == "Deployment":
        workload |= {"kind": kind, "spec": {key: workload["spec"][key] for key in ("replicas", "selector", "template")}}
    return [service, workload]


def environment_in(folder: Path, **keys: Any) -> KubernetesEnvironment:
    """Create an environment as if on a separate machine, with its state in a directory named after its marker."""
    description, marker = load_environment_file(write_environment_file(folder, **keys)), ulid(SystemClock())
    request = EnvironmentRequest(
        description=description,
        folder=folder / marker,
        id="staging",
        marker=marker,
        variables={},
        may_run=build_allowlist(environment_commands(description)),
        plan=plan_of(description, "kill") if "deploy" in keys else None,
    )
    return DRIVER.prepare_deployment(request) if "deploy" in keys else DRIVER.open(DRIVER.register(request), request.folder)


@dataclass
class ClusterHarness:
    """A fake cluster and its directory. Environments from ``open`` are closed together with it."""

    cluster: FakeCluster
    folder: Path
    stack: AsyncExitStack

    def open(self, **keys: Any) -> KubernetesEnvironment:
        environment = environment_in(self.folder, **keys)
        self.stack.push_async_callback(environment.close)
        return environment

    def pod(self, name: str) -> KubeObject:
        return self.cluster.objects.get("Pod", "mesh", name)

    def specs(self, kind: str) -> list[KubeObject]:
        """Return the specs of all objects of this kind that were ever created."""
        return [one["spec"] for change, one in self.cluster.objects.changes if change == "ADDED" and one["kind"] == kind]

    def outlive(self, environment: KubernetesEnvironment) -> None:
        """Stop renewing the environment's Lease and advance the cluster's clock until it has expired."""
        assert environment.scope.lease._renewing is not None
        environment.scope.lease._renewing.cancel()
        self.cluster.behaviour.ahead_s += LEASE_DURATION_S + 2

    async def until_only(self, *left: str) -> None:
        """Wait until the leftover objects in the cluster are exactly of the kinds ``left``."""
        for _ in range(3000):
            if [one.split()[0] for one in await self.cluster.find_leftovers()] == list(left):
                return
            await asyncio.sleep(0.02)
        raise AssertionError(f"left behind: {await self.cluster.find_leftovers()}")


@asynccontextmanager
async def fake_cluster_in(
    folder: Path, running: list[KubeObject] | None = None, **behaviour: Any
) -> AsyncIterator[ClusterHarness]:
    """Start a fake cluster with the manifests ``running`` applied."""
    async with AsyncExitStack() as stack:
        backing = SimulatedEnvironment(
            load_environment_file(write_json(folder / "backing.yaml", _SIMULATED)), SystemClock(), marker="it"
        )
        stack.push_async_callback(backing.close)
        await backing.deploy()
        cluster = await stack.enter_async_context(FakeCluster(backing, folder, ClusterBehaviour(**behaviour)).serve())
        cluster.write_kubeconfig()
        await cluster.apply(example_manifests() if running is None else running, "mesh")
        yield ClusterHarness(cluster, folder, stack)
