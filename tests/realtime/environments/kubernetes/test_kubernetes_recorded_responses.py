"""Tests with responses recorded from Kubernetes 1.36 with Chaos Mesh (without managedFields).

The client must parse them, and the fake cluster must give the same responses.
"""

import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import httpx2
import pytest

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.environments.kinds.kubernetes.actions.chaos_mesh import (
    explain_not_injected,
    find_active_layers,
    is_injected,
)
from meshkit_chaos.environments.kinds.kubernetes.actions.kill_and_stop import find_exit_code
from meshkit_chaos.environments.kinds.kubernetes.client.api import ApiRefusal, KubeApi
from meshkit_chaos.environments.kinds.kubernetes.client.kubeconfig import ClusterEntry, KubeContext, UserEntry
from meshkit_chaos.environments.kinds.kubernetes.client.resources import dig
from meshkit_chaos.environments.kinds.kubernetes.namespace import describe_deletion_blockers
from meshkit_chaos.environments.kinds.kubernetes.pods.connections import PodConnector, build_pod_client
from meshkit_chaos.environments.kinds.kubernetes.pods.members import MemberPod, WorkloadPods
from meshkit_chaos.environments.network.loopback_server import HttpResponse, Request, serve_on_loopback
from meshkit_chaos.scenario.environment_kinds.kubernetes.settings import KubernetesSettings, MemberGroup
from tests.support.environments.kubernetes.kube_test_cluster import (
    async_test,
    example_manifests,
    fake_cluster_in,
)
from tests.support.paths import SUPPORT

RECORDED = {
    path.stem: json.loads(path.read_bytes()) for path in sorted((SUPPORT / "environments/kubernetes/recorded").glob("*.json"))
}
GROUP = MemberGroup(kind="statefulset", workload="etcd", container="", members=("etcd-0", "etcd-1", "etcd-2"))
MESH = KubernetesSettings(workload_kind="statefulset", workload="etcd", namespace="default", groups=(GROUP,))


def recorded_body(name: str) -> Any:
    return RECORDED[name]["body"]


@asynccontextmanager
async def replaying(*names: str) -> AsyncIterator[KubeApi]:
    """Serve the named responses in order, one per request, and assert that all of them were used."""
    left = list(names)

    async def answer(_: Request) -> HttpResponse:
        one = RECORDED[left.pop(0)]
        lines = [step["event"] for step in one["body"]] if isinstance(one["body"], list) else [one["body"]]
        text = one["body"] if isinstance(one["body"], str) else "".join(f"{json.dumps(line)}\n" for line in lines)
        return HttpResponse(status=one["status"], body=text.encode(), headers=one["headers"])

    async with serve_on_loopback(answer) as url:
        api = KubeApi(lambda: KubeContext(name="recorded", cluster=ClusterEntry(server=url), user=UserEntry()), SystemClock())
        yield api
        await api.close()
    assert not left


def pods_of(api: KubeApi) -> WorkloadPods:
    return WorkloadPods(api, MESH, folder=None)


@async_test
async def test_each_response_becomes_an_object_or_an_api_error() -> None:
    """An error has the server's status and message, plus the causes that the message omits."""
    names = [name for name in RECORDED if not name.startswith(("watch", "proxy"))]
    async with replaying(*names) as api:
        for name in names:
            if RECORDED[name]["status"] < 400:
                assert await api.get("/") == recorded_body(name)
                continue
            with pytest.raises(ApiRefusal) as refused:
                await api.get("/")
            assert refused.value.status == RECORDED[name]["status"]
            assert all(
                part["message"] in refused.value.message
                for part in (recorded_body(name), *dig(recorded_body(name), "details.causes", ()))
            )


@async_test
async def test_a_crash_is_followed_through_watches_that_fail_first() -> None:
    """The member is seen down with exit code 137, then as a new process in the same pod, and then ready."""
    seen: list[MemberPod] = []

    def back(pod: MemberPod | None) -> bool:
        assert pod is not None
        seen.append(pod)
        return len(seen) > 3 and pod.ready

    async with replaying("statefulset", "pods", "watch-410", "pods", "watch-too-large-504", "pods", "watch-crash") as api:
        await pods_of(api).until("etcd-0", back)
    assert [(pod.state.up, pod.ready) for pod in seen[2:]] == [(True, True), (False, False), (True, False), (True, True)]
    assert find_exit_code(seen[-1], earlier=seen[3]) == 137
    assert seen[3].uid == seen[-1].uid
    assert seen[3].identity != seen[-1].identity


@async_test
async def test_member_503_is_distinguished_from_proxy_503() -> None:
    """The member's 503 is a response, whereas the proxy's 503 is a connection error."""
    async with replaying("statefulset", "pods", "proxy-503-of-the-member", "proxy-503-of-the-api-server") as api:
        reach = PodConnector(
            SimpleNamespace(api=api, namespace="default", pods=pods_of(api), mesh=MESH), None, hosts={"etcd-0": "etcd-0"}
        )
        async with build_pod_client(reach, None, Path()) as client:
            assert (await client.get("http://etcd-0:2379/health")).json()["health"] == "false"
            with pytest.raises(httpx2.ConnectError, match="connection refused"):
                await client.get("http://etcd-0:2379/health")


def test_failure_reasons_are_read_from_real_statuses(golden) -> None:
    """Failure reasons are extracted from the recorded statuses of faults, pods and namespaces."""
    faults = [name for name in RECORDED if "chaos-" in name]
    assert [name for name in faults if is_injected(recorded_body(name))] == ["networkchaos-injected", "podchaos-failure"]
    assert "sch_netem" in explain_not_injected(recorded_body("networkchaos-cannot-inject"))
    assert explain_not_injected(recorded_body("networkchaos-selects-nothing")) == golden
    assert "CrashLoopBackOff: back-off 20s" in MemberPod(recorded_body("pod-crash-loop"), "etcd").not_ready_reason
    assert "finalizer" in describe_deletion_blockers(recorded_body("namespace-stuck"))


def test_real_rules_count_only_in_their_own_pod() -> None:
    """Applied rules count only for the pod that owns them, and rules without one of our faults are still reported."""
    applied = [recorded_body("podnetworkchaos-injected")]
    sender = MemberPod({"metadata": applied[0]["metadata"]["ownerReferences"][0]}, "etcd")
    receiver = MemberPod({"metadata": {"uid": "other"}, "status": {"podIP": "198.51.100.76"}}, "etcd")
    notes = {"meshkit-chaos/member": "a", "meshkit-chaos/layer": "cut", "meshkit-chaos/towards": "b"}
    faults = [{"metadata": {"name": "cut1", "namespace": "mesh", "annotations": notes}}]
    assert find_active_layers("a", {"a": sender, "b": receiver}, faults=faults, applied=applied) == ("cut",)
    assert "cut" not in find_active_layers("a", {"a": receiver, "b": receiver}, faults=faults, applied=applied)
    assert find_active_layers("a", {"a": sender}, faults=[], applied=applied) == ("NetworkChaos mesh/cut1",)
    assert find_active_layers("a", {"a": sender}, faults=[], applied=[recorded_body("podnetworkchaos-clean")]) == ()


@async_test
async def test_the_fake_answers_recorded_requests_as_the_real_one_did(tmp_path: Path) -> None:
    """The fake cluster responds to each recorded request with the same status and reason as the real one."""
    service, workload = example_manifests()
    del workload["spec"]["template"]["spec"]["containers"][0]["resources"]
    names = (
        *("lease-create", "lease-exists-409", "lease-conflict-409", "lease-replaced-409", "lease-delete-stale-409"),
        *(
            "chaos-404",
            "pod-404",
            "podchaos-422",
            "policy-422",
            "networkchaos-bad-duration",
            "networkchaos-bad-loss",
        ),
        *("delete-precondition-409", "namespace-create"),
        *("watch-410", "watch-too-large-504", "webhook-down-500"),
    )
    async with fake_cluster_in(tmp_path, [service, workload], watch_errors=[410, 504]) as world:
        connection = world.open().scope.api.connection
        for name in names:
            world.cluster.behaviour.chaos_mesh = "webhook down" if name == "webhook-down-500" else "works"
            request = json.loads(json.dumps(RECORDED[name]["request"]).replace("default", "mesh"))
            content = json.dumps(request["body"]).encode() if request["body"] else b""
            answer = await connection.send(request["method"], request["path"], headers={}, content=content)
            given = json.loads(await answer.aread())
            assert answer.status_code == RECORDED[name]["status"], name
            assert all(
                dig(given, key) == dig(recorded_body(name), key) for key in ("kind", "reason", "object.code", "object.reason")
            ), name
