"""``plan`` reads the pods, and the account from ``env rbac`` can do no more than the scenarios need."""

import asyncio
import json
import os

import pytest

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.kubernetes.actions.chaos_mesh import build_pod_selector
from meshkit_chaos.environments.kinds.kubernetes.client.api import ApiRefusal, KubeApi
from meshkit_chaos.environments.kinds.kubernetes.client.kubeconfig import load_context
from meshkit_chaos.environments.kinds.kubernetes.client.resources import NETWORK_CHAOS, POD_CHAOS, POD_NETWORKS, PODS
from meshkit_chaos.environments.kinds.kubernetes.client.streams import ChannelSocket
from meshkit_chaos.environments.kinds.kubernetes.driver import DRIVER
from meshkit_chaos.environments.kinds.kubernetes.injector.launcher import explain_not_admitted
from meshkit_chaos.environments.kinds.kubernetes.injector.manifests import as_root_with, build_network_helper
from meshkit_chaos.environments.kinds.kubernetes.pods.members import MemberPod
from meshkit_chaos.faults import Kill
from tests.support.environments.cluster.echo_system import (
    HELPER,
    LIMITED,
    RESTRICTED,
    EchoSystem,
    budget,
    container,
    service,
    service_probe,
    step,
    workload,
)
from tests.support.environments.polling import eventually


def test_plan_warns_about_the_pods_and_names_what_pod_security_rules_out(namespace):
    """It names a liveness probe, a budget, a Pending member, a limit below the request, and faults that do not expire."""
    live = container(
        resources=LIMITED, livenessProbe={"httpGet": {"port": 8000}, "periodSeconds": 2, "initialDelaySeconds": 60}
    )
    system = EchoSystem(namespace, workload(live, replicas=1), service(), budget(0), level="baseline")
    steps = (step("pause", "8s"), step("cpu-pressure", share="1%"), step("stop"), step("partition"))
    up = {"probe": {"http": {"url": "http://echo/"}}}
    members = [{"statefulset": "echo", "count": 1}, {"statefulset": "stuck", "count": 1}]
    namespace.apply(workload(name="stuck", replicas=1, nodeSelector={"no": "node"}))
    system.describe(*steps, members=members, stop_by="eviction", file={"indicators": {"up": up}})
    assert system.run("plan") == 2
    for words in (
        "can fail after 5s, which is within the hold of pause",
        "budget echo allows no eviction",
        "stuck-0 is Pending",
        "sets a limit below the request",
        "do not expire by themselves: cpu-pressure, stop.",
        '"baseline:latest" rejects NET_ADMIN',
        f"write echo.{namespace.name}.svc",
    ):
        assert words in system.output
    assert "hold of cpu-pressure" not in system.output
    assert "ephemeralContainers" not in namespace.get("pod", "echo-0")["spec"]


def test_plan_knows_whether_the_kernel_has_netem(namespace):
    """It agrees with ``tc`` on the node, and leaves nothing behind."""
    system = EchoSystem(namespace, workload(nodeName="n2")).describe(
        step("latency", delay="50ms"), step("bandwidth", rate="1mbit")
    )
    script = "tc qdisc add dev lo root netem && tc qdisc del dev lo root && echo yes"
    has_netem = namespace.in_pod_network("echo-0", "sh", "-c", script, check=False)
    problems = DRIVER.find_unsupported_faults(system.plan)
    assert [problem.partition(",")[0] for problem in problems] == ([] if has_netem else ["the fault latency needs netem"])
    system.assert_nothing_left()


def test_plan_warns_about_many_ephemeral_containers(namespace):
    """The warning starts above twenty."""
    system = EchoSystem(namespace, workload(replicas=1)).describe(step("kill"))
    for count in (20, 21):
        added = [{"name": f"old-{number}", "image": "localhost/none:1", "imagePullPolicy": "Never"} for number in range(count)]
        patch = json.dumps({"spec": {"ephemeralContainers": added}})
        namespace.kubectl("patch", "pod", "echo-0", "--subresource=ephemeralcontainers", f"--patch={patch}")
        assert len(DRIVER.find_plan_warnings([system.plan])) == count - 20


def test_the_account_may_add_only_the_helpers_and_only_to_members(namespace):
    """The policies reject other commands, images, capabilities, mounts and pods."""
    system = EchoSystem(namespace, workload(replicas=1), workload(name="echo-other", replicas=1))
    system.describe(step("kill"), step("dns-failure"), members={"statefulset": "echo", "count": 2})
    helper, api = build_network_helper(HELPER), KubeApi(lambda: load_context("", os.environ), SystemClock())
    pod, other = (MemberPod(namespace.get("pod", name), "main") for name in ("echo-0", "echo-other-0"))
    changes = (
        {"command": ["sh", "-c", "id"]},
        {"image": "localhost/busybox:1"},
        {"securityContext": as_root_with("SYS_ADMIN")},
        {"volumeMounts": [{"name": "data", "mountPath": "/data"}]},
        {"targetContainerName": "main"},
    )
    with asyncio.Runner() as runner:
        eventually(lambda: runner.run(explain_not_admitted(api, other, helper)), what="the policies apply", within=20)
        assert not runner.run(explain_not_admitted(api, pod, helper))
        for change in changes:
            assert "only the helpers" in runner.run(explain_not_admitted(api, pod, helper | change))
        for request in (
            lambda: api.patch(pod.path, {"spec": {"containers": [{"name": "main", "image": "localhost/busybox:1"}]}}),
            lambda: api.patch(pod.path, {"metadata": {"labels": {"app": "other"}}}),
            lambda: api.delete(other.path),
            lambda: api.create(
                PODS.path(namespace.name), PODS.new({"name": "own"}, spec=workload()["spec"]["template"]["spec"])
            ),
            lambda: ChannelSocket.open(api.connection, f"{pod.path}/attach?container=main&stdout=true", what="attaching"),
        ):
            with pytest.raises(ApiRefusal, match="ValidatingAdmissionPolicy"):
                runner.run(request())
        runner.run(api.close())


def build_crd(plural: str, kind: str) -> dict:
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    versions = [{"name": "v1alpha1", "served": True, "storage": True, "schema": schema}]
    spec = {"group": POD_CHAOS.group, "scope": "Namespaced", "names": {"plural": plural, "kind": kind}, "versions": versions}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.{POD_CHAOS.group}"},
        "spec": spec,
    }


def test_the_policy_for_chaos_mesh_admits_only_faults_on_named_pods(namespace):
    """Only its resource types are installed, so a fault is admitted, and withdrawn when nothing injects it."""
    types = [build_crd(one.plural, one.kind) for one in (POD_CHAOS, NETWORK_CHAOS, POD_NETWORKS)]
    namespace.apply(types)
    system = EchoSystem(namespace, workload(replicas=1)).describe(step("kill"), helper_image=None, lever_timeout="3s")
    fault = {"action": "pod-failure", "duration": "1s", **build_pod_selector(namespace.name, ["echo-0"])}
    elsewhere = build_pod_selector("default", ["a"])
    with system.claimed():
        with pytest.raises(EnvironmentProblem, match="Chaos Mesh did not process it"):
            system.pull(Kill("echo-0"))
        assert not namespace.get("podchaos")["items"]
        for change in (elsewhere, {"target": elsewhere}, {"selector": {"namespaces": [namespace.name]}}, {"duration": None}):
            wider = POD_CHAOS.new({"name": "a"}, spec={key: value for key, value in (fault | change).items() if value})
            with pytest.raises(ApiRefusal, match=r"denied request: a (lasting )?fault"):
                system.runner.run(system.environment.scope.api.create(POD_CHAOS.path(namespace.name), wider))


def test_a_service_that_prefers_some_pods_is_named(namespace):
    """The warning is also part of the report, and needs no more rights than ``env rbac`` grants."""
    up = {"probe": {"http": {"url": "http://echo.${member.namespace}.svc/"}}}
    system = EchoSystem(namespace, workload(), service()).describe(step("stop"), file={"indicators": {"up": up}})
    assert "only some pods" not in str(DRIVER.find_plan_warnings([system.plan]))
    for setting in ("trafficDistribution: PreferClose", "internalTrafficPolicy: Local", "sessionAffinity: ClientIP"):
        namespace.kubectl("patch", "service", "echo", "--patch", f"spec: {{{setting}}}")
        assert setting in str(DRIVER.find_plan_warnings([system.plan]))
    with system.claimed():
        assert [one.where for one in system.environment.take_incidents()] == ["Service echo"]


def test_a_dependency_that_is_no_target_needs_no_process_helper(namespace):
    """Only the dependency, which was there before the policy, violates Pod Security."""
    system = EchoSystem(
        namespace, workload(container(securityContext=RESTRICTED), replicas=1), workload(name="old", replicas=1)
    )
    system.describe(step("pause"), dependencies=[{"name": "store", "statefulset": "old"}])
    namespace.kubectl("label", "namespace", namespace.name, "pod-security.kubernetes.io/enforce=restricted")
    assert system.run("plan") == 0, system.output
    with system.claimed():
        helpers = [len(namespace.get("pod", name)["spec"].get("ephemeralContainers", ())) for name in ("echo-0", "old-0")]
    assert helpers == [1, 0]


def test_helpers_from_before_a_stricter_pod_security_level_are_named(namespace):
    """Pod Security checks the whole pod, so only a new pod admits another helper."""
    system = EchoSystem(namespace, workload(replicas=1)).describe(step("pause"), step("stop"))
    with system.claimed():
        pass
    namespace.kubectl("label", "namespace", namespace.name, "pod-security.kubernetes.io/enforce=baseline", "--overwrite")
    assert (system.run("plan"), system.output.count("replace the pod echo-0")) == (2, 2), system.output
    namespace.kubectl("delete", "pod", "echo-0")
    namespace.wait_ready("statefulset/echo")
    assert system.run("plan") == 0, system.output


def test_a_rolling_restart_without_a_readiness_probe_gets_a_warning(namespace):
    """A real rollout would not wait for the new pod to serve. A startup probe makes it wait too."""
    check = {"tcpSocket": {"port": 8000}, "periodSeconds": 1, "failureThreshold": 60}
    probes = {"echo": "livenessProbe", "ready": "readinessProbe", "started": "startupProbe"}
    system = EchoSystem(
        namespace, *(workload(container(**{key: check}), name=name, replicas=1) for name, key in probes.items())
    )
    for name in probes:
        system.describe(step("rolling-restart", on=f"{name}-0"), members={"statefulset": name, "count": 1})
        assert (system.run("plan"), "no readiness probe" in system.output) == (0, name == "echo"), system.output


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    "ranges",
    [
        [{"type": "Pod", "max": {"cpu": "300m"}}, {"min": {"memory": "32M"}}, {"maxLimitRequestRatio": {"cpu": "2"}}],
        [{"min": {"cpu": "20m", "memory": "100Mi"}}],
        [{"maxLimitRequestRatio": {"cpu": "3", "memory": "1.5"}}],
    ],
)
def test_helper_pods_fit_the_limit_ranges(namespace, checked_images, ranges):
    """The run needs the pods that check the image, measure free memory and send requests to the Service."""
    checked_images.clear()
    system = EchoSystem(namespace, workload(container(resources=LIMITED), replicas=1), service()).describe(
        step("pause", "3s"), file=service_probe()
    )
    for index, limit in enumerate(ranges):
        spec = {"limits": [{"type": "Container"} | limit]}
        namespace.apply({"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": f"range-{index}"}, "spec": spec})
    for command in ("plan", "run"):
        assert (system.run(command), "forbidden" in system.output) == (0, False), system.output
    system.assert_nothing_left()


def test_plan_names_a_full_quota_and_a_native_sidecar(namespace):
    """The quota leaves no room for the client pod."""
    sidecar = container("side", command=["sleep", "9999"], restartPolicy="Always")
    pods = workload(replicas=1, initContainers=[sidecar], terminationGracePeriodSeconds=1)
    system = EchoSystem(namespace, pods, service()).describe(step("pause", "3s"), file=service_probe())
    namespace.kubectl("create", "quota", "full", "--hard=pods=1")
    eventually(lambda: system.run("plan") == 2 and "quota: full" in system.output, what="plan names the quota")
    system.describe(step("pause"), members={"statefulset": "echo", "count": 1, "container": "side"})
    assert (system.run("plan"), "initContainers" in system.output) == (2, True), system.output


@pytest.mark.sample("StatefulSet-True")
@pytest.mark.parametrize(
    ("kind", "read_only"), [("StatefulSet", None), ("StatefulSet", True), ("StatefulSet", False), ("Deployment", None)]
)
def test_a_restart_that_erases_all_data_is_rejected(namespace, kind, read_only):
    """A pause erases nothing, and a Deployment is stateless."""
    mounts = [] if read_only is None else [{"name": "data", "mountPath": "/data", "readOnly": read_only}]
    system = EchoSystem(namespace, workload(container(command=["sleep", "999"], volumeMounts=mounts), kind=kind, replicas=1))
    for fault in ("kill", "rolling-restart", "pause"):
        erases = kind == "StatefulSet" and read_only is not False and fault != "pause"
        code = system.describe(step(fault), accept_risks=None).run("plan")
        assert (code, "no writable volume" in system.output) == (2 * erases, erases), system.output


def test_no_helper_starts_in_a_pod_whose_free_memory_is_unknown(namespace):
    """Pod Security rejects the measuring pod. The hint works."""
    system = EchoSystem(namespace, workload(container(resources=LIMITED), replicas=1), level="baseline").describe(
        step("pause"), accept_risks=None
    )
    for command in ("plan", "run"):
        assert (system.run(command), "accept_risks: [unmeasured-memory]" in system.output) == (2, True), system.output
    assert "ephemeralContainers" not in namespace.kubectl("get", "pod", "echo-0", "--output=json")
    with system.describe(step("pause"), accept_risks=["unmeasured-memory"]).claimed():
        assert namespace.get("pod", "echo-0")["spec"]["ephemeralContainers"]


def test_plan_warns_of_targets_with_too_many_members_or_none(namespace):
    """Both members run on one node. No match is only a warning, because an earlier step may move a member there."""
    system = EchoSystem(namespace, workload(nodeName="n1"))
    for fault, radius in (("drain-node", 1), ("zone-outage", 1), ("zone-outage", 2)):
        system.describe(step(fault), scenario={"blast_radius": {"members": radius}}).run("plan")
        assert ("has 2 members" in system.output) == (radius == 1), system.output
    for target in ({"zone": "nowhere"}, {"node": "none"}, {"labels": {"tier": "none"}}, {"names": ["echo-0"]}):
        system.describe(step("pause") | {"target": target})
        assert (system.run("plan"), "no member matches" in system.output) == (0, "names" not in target), system.output
