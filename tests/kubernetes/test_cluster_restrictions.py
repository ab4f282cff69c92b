"""Clusters that block the API server's proxy, as EKS and Istio do, or reject invalid image names, as Kyverno does."""

import json

import pytest

from meshkit_chaos.environments.kinds.kubernetes.driver import DRIVER
from meshkit_chaos.slo import Duration, HttpCheck
from tests.support.environments.cluster.echo_system import URL, EchoSystem, container, step, workload
from tests.support.environments.polling import eventually

SWITCHED = "so requests use a port-forward"
BLOCKS = {
    "security-group": "tcp dport 8000 drop",
    "strict-mtls": "tcp dport 8000 tcp flags & psh != 0 reject with tcp reset",
    "router": "tcp dport 8000 reject with icmpx type admin-prohibited",
}


def block(namespace, pod: str, rule: str = BLOCKS["security-group"]) -> None:
    """Apply a firewall rule to the packets that enter a pod from outside."""
    rules = f"table inet firewall {{ chain incoming {{ type filter hook input priority 0; iifname != lo {rule}; }}; }}"
    namespace.in_pod_network(pod, "nft", "--file=-", stdin=rules)


def is_healthy(system: EchoSystem, member: str) -> bool:
    return system.runner.run(system.environment.check(member, HttpCheck(url=URL), Duration.parse("2s"))).ok


@pytest.mark.sample("strict-mtls")
@pytest.mark.parametrize("rule", BLOCKS.values(), ids=BLOCKS)
def test_a_run_uses_port_forwards_if_the_proxy_is_blocked(namespace, rule):
    """With only the generated permissions, the run sees the outage and the recovery."""
    system = EchoSystem(namespace, workload(replicas=1))
    system.describe(step("pause", "6s"), scenario={"objectives": [{"recover": "up", "within": "10s"}]}, reach=None)
    block(namespace, "echo-0", rule)
    assert (system.run("run"), SWITCHED in system.output) == (0, True), system.output


def test_the_route_is_chosen_once_and_only_if_the_proxy_reaches_no_pod(namespace):
    """A pod that alone is cut off stays unhealthy, and so do all pods that are cut off during a run.

    Only `reach: auto` changes the route.
    """
    system = EchoSystem(namespace).describe(step("stop"), reach=None)
    block(namespace, "echo-0")
    with system.claimed():
        assert (is_healthy(system, "echo-0"), is_healthy(system, "echo-1")) == (False, True)
        block(namespace, "echo-1")
        assert not is_healthy(system, "echo-1")
    with system.claimed():
        assert (is_healthy(system, "echo-0"), is_healthy(system, "echo-1")) == (True, True)
        watchdog = DRIVER.open(system.environment.state, system.environment._folder)
        assert system.runner.run(watchdog.check("echo-0", HttpCheck(url=URL), Duration.parse("5s"))).ok
        system.runner.run(watchdog.close())
    with system.describe(step("stop"), reach="proxy").claimed():
        assert not is_healthy(system, "echo-0")


def test_a_server_on_the_loopback_address_stays_unhealthy(namespace):
    """A port-forward would reach it, but no client can."""
    local = container(command=["python3", "-m", "http.server", "--bind=127.0.0.1", "8000"])
    system = EchoSystem(namespace, workload(local, replicas=1, terminationGracePeriodSeconds=1)).describe(
        step("stop"), reach=None
    )
    eventually(lambda: ":8000" in namespace.in_pod_network("echo-0", "ss", "-ltn"), what="the server listens")
    with system.claimed():
        assert not is_healthy(system, "echo-0")


def test_a_deployment_becomes_ready_behind_a_blocked_proxy(namespace):
    """The pods block the proxy themselves, before their servers start."""
    rules = "table inet firewall { chain incoming { type filter hook input priority 0; iifname != lo tcp dport 8000 drop; }; }"
    firewall = container("firewall", command=["nft", rules], securityContext={"capabilities": {"add": ["NET_ADMIN"]}})
    system = EchoSystem(namespace, workload(replicas=1, initContainers=[firewall])).describe(step("pause"), reach=None)
    (system.folder / "echo.json").write_text(json.dumps(system.manifests[0]))
    environment = json.loads((system.folder / "echo.yaml").read_text())
    del environment["namespace"]
    (system.folder / "echo.yaml").write_text(json.dumps(environment | {"deploy": {"manifests": ["echo.json"]}}))
    assert (system.run("run", KUBECONFIG=str(namespace.kubeconfig)), SWITCHED in system.output) == (0, True), system.output


def test_plan_names_remedies_that_work_if_a_policy_rejects_invalid_image_names(namespace):
    """The policy applies to this namespace until it is excluded."""
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE", "UPDATE"], "resources": ["pods"]}
    valid = {"expression": "object.spec.containers.all(c, c.image.matches('^[a-z0-9./:@_-]+$'))", "message": "invalid image"}
    selector = {"matchLabels": {"kubernetes.io/metadata.name": namespace.name}}
    selector["matchExpressions"] = [{"key": "excluded", "operator": "DoesNotExist"}]
    specs = {
        "ValidatingAdmissionPolicy": {"matchConstraints": {"resourceRules": [rule]}, "validations": [valid]},
        "ValidatingAdmissionPolicyBinding": {
            "policyName": namespace.name,
            "validationActions": ["Deny"],
            "matchResources": {"namespaceSelector": selector},
        },
    }
    common = {"apiVersion": "admissionregistration.k8s.io/v1", "metadata": {"name": namespace.name}}
    namespace.apply([common | {"kind": kind, "spec": spec} for kind, spec in specs.items()])
    system = EchoSystem(namespace, workload(replicas=1))
    for fault in ("stop", "kill"):
        system.describe(step(fault))
        eventually(lambda: DRIVER.find_unsupported_faults(system.plan), what="the policy applies", within=20)
        assert system.run("plan") == 2
        assert all(words in system.output for words in ("invalid image", "`restart`", "`namespaceSelector`")), system.output
    system.describe(step("restart"), step("stop"), step("rolling-restart"), stop_by="scaling")
    assert system.run("plan") == 0, system.output
    namespace.kubectl("label", "namespace", namespace.name, "excluded=yes")
    system.describe(step("kill"))
    eventually(lambda: not DRIVER.find_unsupported_faults(system.plan), what="the exclusion applies", within=20)
