"""Tests for the client, Lease, roles and admission policies against a real control plane on loopback, without nodes.

MESHKIT_CHAOS_TEST_KUBE_BINARIES names a directory with etcd, kube-apiserver, kube-controller-manager and kubectl. Pods stay
pending there, and only the CRDs of Chaos Mesh are installed.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import secrets
import shutil
import subprocess
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
import yaml
from kube_test_cluster import (
    CUT,
    EXAMPLE,
    MINUTE,
    STEPS,
    async_test,
    environment_in,
    example_manifests,
    plan_of,
    write_environment_file,
    write_json,
)
from msgspec import structs

from meshkit_chaos.environments.kinds.kubernetes.actions.chaos_mesh_objects import build_pod_selector
from meshkit_chaos.environments.kinds.kubernetes.actions.pause import build_pause_pod
from meshkit_chaos.environments.kinds.kubernetes.client.api import DRY_RUN, ApiRefusal
from meshkit_chaos.environments.kinds.kubernetes.client.api_resource_types import (
    LEASES,
    NAMESPACES,
    NETWORK_CHAOS,
    POD_CHAOS,
    POD_NETWORKS,
    PODS,
    KubeObject,
)
from meshkit_chaos.environments.kinds.kubernetes.driver import DRIVER
from meshkit_chaos.environments.kinds.kubernetes.environment import KubernetesEnvironment
from meshkit_chaos.environments.kinds.kubernetes.namespace_lock_lease import LEASE_DURATION_S
from meshkit_chaos.environments.kinds.process.certificates.authority import Validity, issue_certificate, new_authority
from meshkit_chaos.environments.kinds.process.member_spec_resolution import free_ports
from meshkit_chaos.errors import EnvironmentBusy, EnvironmentProblem
from meshkit_chaos.faults import (
    CpuLimit,
    Impose,
    Kill,
    LinkPolicy,
    Start,
    Stop,
)
from meshkit_chaos.input_files import load_environment_file
from meshkit_chaos.run_journal import events as ev
from meshkit_chaos.slo import Ratio

pytestmark = pytest.mark.slow
BINARIES = Path(os.environ["MESHKIT_CHAOS_TEST_KUBE_BINARIES"])


class ControlPlane:
    """A real control plane, administered through the real kubectl."""

    def __init__(self, folder: Path, port: int) -> None:
        self._folder, self._url, self.token = folder, f"https://127.0.0.1:{port}", secrets.token_hex()
        self.admin = self.kubeconfig(self.token)

    def kubeconfig(self, token: str) -> Path:
        config = {
            "current-context": "it",
            "contexts": [{"name": "it", "context": {"cluster": "it", "user": "it"}}],
            "clusters": [{"name": "it", "cluster": {"server": self._url, "certificate-authority": "ca"}}],
            "users": [{"name": "it", "user": {"token": token}}],
        }
        return write_json(self._folder / f"{secrets.token_hex(4)}.kubeconfig", config)

    def kubectl(self, *words: str, given: str = "", check: bool = True) -> str:
        argv = [BINARIES / "kubectl", "--kubeconfig", self.admin, "--cache-dir", self._folder, *words]
        done = subprocess.run(argv, input=given, capture_output=True, text=True, check=False)
        assert not (check and done.returncode), done.stderr
        return done.stdout.strip()

    def create(self, documents: list[KubeObject], *words: str) -> None:
        self.kubectl("create", "--filename", "-", *words, given=yaml.safe_dump_all(documents))


def build_crd(plural: str, kind: str) -> KubeObject:
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    versions = [{"name": "v1alpha1", "served": True, "storage": True, "schema": schema}]
    spec = {"group": POD_CHAOS.group, "scope": "Namespaced", "names": {"plural": plural, "kind": kind}, "versions": versions}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.{POD_CHAOS.group}"},
        "spec": spec,
    }


@pytest.fixture(scope="module")
def plane(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ControlPlane]:
    folder, (port, client, peer), valid = tmp_path_factory.mktemp("plane"), free_ports(3), Validity(begins=0, ends=2**32)
    plane, authority, etcd = ControlPlane(folder, port), new_authority(valid, "ec"), f"http://127.0.0.1:{client}"
    own = issue_certificate(authority, names=["127.0.0.1"], valid=valid, kind="rsa")
    for name, text in {
        "ca": authority.cert,
        "cert": own.cert,
        "key": own.key,
        "tokens": f"{plane.token},admin,1,system:masters",
    }.items():
        (folder / name).write_text(text)
    with contextlib.ExitStack() as stack:

        def start(program: str, options: str) -> None:
            log = stack.enter_context((folder / f"{program}.log").open("w"))
            stack.callback(
                stack.enter_context(subprocess.Popen([BINARIES / program, *options.split()], cwd=folder, stderr=log)).kill
            )

        start("etcd", f"--listen-client-urls={etcd} --advertise-client-urls={etcd} --listen-peer-urls=http://127.0.0.1:{peer}")
        start(
            "kube-apiserver",
            f"--etcd-servers={etcd} --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --secure-port={port} "
            "--endpoint-reconciler-type=none --tls-cert-file=cert --tls-private-key-file=key --token-auth-file=tokens "
            "--authorization-mode=RBAC --service-account-issuer=test --service-account-key-file=cert "
            "--service-account-signing-key-file=key --allow-privileged",
        )
        while plane.kubectl("get", "--raw", "/healthz", check=False) != "ok":
            time.sleep(1)
        plane.create([build_crd(one.plural, one.kind) for one in (POD_CHAOS, NETWORK_CHAOS, POD_NETWORKS)])
        start("kube-controller-manager", f"--kubeconfig={plane.admin.name} --secure-port=0 --leader-elect=false")
        yield plane


@asynccontextmanager
async def as_account(
    plane: ControlPlane, folder: Path, running: list[KubeObject], **keys: Any
) -> AsyncIterator[KubernetesEnvironment]:
    """Open a mesh in a new namespace, using only the roles that ``env rbac`` prints for all faults."""
    home = f"mesh-{secrets.token_hex(3)}"
    plane.create([NAMESPACES.new({"name": home}), *running], "--namespace", home)
    keys = {"namespace": home} | keys
    plan = plan_of(load_environment_file(write_environment_file(folder, **keys)), *STEPS)
    plane.create(
        await asyncio.to_thread(DRIVER.build_permission_manifests, plan.environment, [plan.scenario], account=f"{home}:chaos")
    )
    shutil.copy(plane.kubeconfig(plane.kubectl("create", "token", "chaos", "--namespace", home)), os.environ["KUBECONFIG"])
    shutil.copy(plane.admin.with_name("ca"), folder)
    await asyncio.sleep(3)  # policies are loaded once a second, with no signal when done
    mesh = environment_in(folder, **keys)
    try:
        if running:
            await mesh.scope.pods.until("etcd-2", lambda _: len(mesh.scope.pods.last) == 3)
        yield mesh
    finally:
        await mesh.close()


def pretend_running(plane: ControlPlane, mesh: KubernetesEnvironment, member: str) -> None:
    status = {
        "containerStatuses": [{"name": "etcd", "state": {"running": {}}, "ready": True, "containerID": f"x://{'0' * 64}"}]
    }
    pod = mesh.scope.pods.last[member].name
    plane.kubectl("patch", "pod", pod, "-n", mesh.scope.namespace, "--subresource=status", "-p", json.dumps({"status": status}))


@async_test
async def test_the_policies_admit_our_objects_and_no_others(plane: ControlPlane, tmp_path: Path) -> None:
    """Each fault is admitted, and withdrawn when nothing injects it. Objects with a wider reach are denied in a dry run."""
    async with as_account(plane, tmp_path, example_manifests(), lever_timeout="1s") as mesh:
        api, home = mesh.scope.api, mesh.scope.namespace
        await mesh.claim(plan_of(mesh.state.description, *STEPS.keys() - {"memory-pressure"}))
        pretend_running(plane, mesh, "etcd-0")
        late = LinkPolicy(
            delay=MINUTE,
            reorder=Ratio.parse("5%"),
            loss=Ratio.parse("5%"),
            corrupt=Ratio.parse("5%"),
            duplicate=Ratio.parse("5%"),
        )
        for call in (
            Kill("etcd-0"),
            Stop("etcd-0"),
            CUT,
            *(structs.replace(CUT, policy=one) for one in (late, LinkPolicy(rate=8000))),
        ):
            with pytest.raises(EnvironmentProblem, match="Chaos Mesh did not process it"):
                await mesh.pull(call)
        assert not plane.kubectl("get", "podchaos,networkchaos", "-n", home)
        cut = {"action": "partition", "duration": "1s", **build_pod_selector(home, ["etcd-0"])}
        for change in (
            build_pod_selector("default", ["a"]),
            {"target": build_pod_selector("default", ["a"])},
            {"selector": {"namespaces": [home]}},
            {"duration": None},
        ):
            spec = {key: value for key, value in (cut | change).items() if value}
            with pytest.raises(ApiRefusal, match="denied request: a fault"):
                await api.create(NETWORK_CHAOS.path(home), NETWORK_CHAOS.new({"name": "a"}, spec=spec), DRY_RUN)
        for change in ({"image": "other"}, {"command": ["sh", "-c", "true"]}, {"securityContext": {"privileged": True}}):
            pod = build_pause_pod({"name": "a"}, image="busybox:1.37", node="a", container_id="0" * 64, seconds=1)
            pod["spec"]["containers"][0] |= change
            with pytest.raises(ApiRefusal, match=r"denied request: .*the helper"):
                await api.create(PODS.path(home), pod, DRY_RUN)
        with pytest.raises(ApiRefusal, match="cannot list"):
            await api.items(PODS.path("default"))


@async_test
async def test_successor_reverts_what_the_lease_records(plane: ControlPlane, tmp_path: Path) -> None:
    """After the Lease expires, a resize and a scaling are reverted. The cluster deletes the old holder's later objects."""
    async with as_account(plane, tmp_path, example_manifests(), stop_by="scaling") as dead:
        api, home, pods = dead.scope.api, dead.scope.namespace, dead.scope.pods
        before = pods.last["etcd-0"].spec["resources"]
        pretend_running(plane, dead, "etcd-2")
        await dead.pull_together(
            (Stop("etcd-2"), Impose(member="etcd-0", condition=CpuLimit(share=0.02), layer="a", lasting=MINUTE)), lasting=MINUTE
        )
        assert [pod.spec["resources"]["limits"]["cpu"] for pod in (await pods.fetch_pods()).values()] == ["20m", "1"]
        successor = environment_in(tmp_path, namespace=home)
        with pytest.raises(EnvironmentBusy):
            await successor.quiesce()
        assert dead.scope.lease._renewing is not None
        dead.scope.lease._renewing.cancel()
        await asyncio.sleep(LEASE_DURATION_S + 2)
        assert await successor.quiesce() == ()
        await pods.until("etcd-2", lambda pod: pod is not None)
        assert pods.last["etcd-0"].spec["resources"] == before
        late = POD_CHAOS.new(
            dead.scope.metadata("hold", "etcd-0"),
            spec={"action": "pod-failure", "duration": "1h", **build_pod_selector(home, ["etcd-0"])},
        )
        await api.create(POD_CHAOS.path(home), late)
        await api.until(POD_CHAOS.path(home), {}, lambda found: not found)
        await successor.close()
        assert not plane.kubectl("get", "leases", "-n", home)


@pytest.mark.parametrize("stop_by", ["deletion", "eviction"])
@async_test
async def test_the_next_pod_of_a_deployment_takes_the_free_slot(plane: ControlPlane, tmp_path: Path, stop_by: str) -> None:
    """The replacement pod takes the free member slot, even if the selector uses match expressions."""
    service, workload = example_manifests("Deployment")
    workload["spec"]["template"]["spec"]["volumes"] = [{"name": "data", "emptyDir": {}}]
    terms = [{"key": "app", "operator": "In", "values": ["etcd", "b"]}, {"key": "canary", "operator": "DoesNotExist"}]
    workload["spec"]["selector"] = {"matchExpressions": terms}
    keys = {"members": {"deployment": "etcd", "count": 3}, "stop_by": stop_by, "stop_within": "5s"}
    async with as_account(plane, tmp_path, [service, workload], **keys) as mesh:
        before = mesh.scope.pods.last
        pretend_running(plane, mesh, "etcd-1")
        with pytest.raises(EnvironmentProblem, match=r"etcd-1 was not ready within 5s: pod .*: Pending"):
            await mesh.pull_together((Stop("etcd-1"), Start("etcd-1")), lasting=MINUTE)
        assert [name for name, pod in mesh.scope.pods.last.items() if pod.uid != before[name].uid] == ["etcd-1"]


@async_test
async def test_a_kustomization_is_deployed_and_removed_by_a_confined_account(
    plane: ControlPlane, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The account's role is cluster-wide, and the admission policy keeps it out of all other namespaces."""
    monkeypatch.setenv("PATH", str(BINARIES))
    shutil.copytree(EXAMPLE / "k8s", tmp_path / "k8s")
    write_json(
        tmp_path / "k8s" / "kustomization.yaml",
        {"resources": ["etcd.yaml"], "images": [{"name": "quay.io/coreos/etcd", "newTag": "next"}]},
    )
    async with as_account(plane, tmp_path, [], namespace=None, deploy={"manifests": ["k8s"], "within": "10s"}) as mesh:
        assert not await asyncio.to_thread(DRIVER.find_unsupported_faults, plan_of(mesh.state.description, "kill"))
        with pytest.raises(EnvironmentProblem, match="was not ready within 10s"):
            await mesh.deploy()
        assert {member.binary for member in await mesh.members()} == {"quay.io/coreos/etcd:next"}
        assert not [one for one in await DRIVER.collect_logs(mesh, tmp_path / "logs") if isinstance(one, ev.ProblemNoted)]
        plane.create([NAMESPACES.new({"name": "other"})])
        with pytest.raises(ApiRefusal, match="only the namespaces that runs"):
            await mesh.scope.api.create(LEASES.path("other"), LEASES.new({"name": "a"}))
        with pytest.raises(ApiRefusal, match="only the namespaces that runs"):
            await mesh.scope.api.delete(NAMESPACES.path(name="other"))
        assert await mesh.teardown() == ()
        assert mesh.scope.namespace not in plane.kubectl("get", "namespaces")
