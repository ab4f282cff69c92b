"""Faults select members by node, zone and label, and a drain moves only the members."""

import pytest

from meshkit_chaos.environments.kinds.kubernetes.driver import DRIVER
from tests.support.environments.cluster.echo_system import EchoSystem, budget, step, workload
from tests.support.environments.polling import eventually


def preferring(node):
    term = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]}
    return {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 100, "preference": term}]}}


def cordoned(namespace):
    return [node["metadata"]["name"] for node in namespace.get("nodes")["items"] if node["spec"].get("unschedulable")]


@pytest.mark.sample("zone")
@pytest.mark.usefixtures("whole_cluster")
@pytest.mark.parametrize(
    ("fault", "target", "nodes"),
    [("drain-node", {"names": ["echo-0"]}, ["n1"]), ("zone-outage", {"zone": "z1"}, ["n1", "n2"])],
    ids=["node", "zone"],
)
def test_a_drain_moves_only_the_members(namespace, fault, target, nodes):
    """It needs the flag, takes all members there, and uncordons only what it cordoned."""
    system = EchoSystem(
        namespace, workload(affinity=preferring("n1")), workload(name="other", replicas=1, nodeName="n1"), budget(1)
    )
    system.describe(
        {"fault": fault, "target": target, "hold": "4s"},
        scenario={"blast_radius": {"members": 2}},
        dependencies=[{"name": "store", "statefulset": "other"}],
    )
    other = namespace.container_cgroup("other-0").pids()
    for node in nodes[1:]:
        namespace.kubectl("cordon", node)
    assert system.run("run") == 2
    assert "--allow-cordon" in system.output
    run = system.start("run", "--allow-cordon", "--out", "out")
    system.wait_for_event("fault.injected")
    assert cordoned(namespace) == nodes
    assert run.wait() == 0, system.output
    assert {namespace.get("pod", name)["spec"]["nodeName"] for name in ("echo-0", "echo-1")}.isdisjoint(nodes)
    assert "instead of n1" in system.output
    assert "dependency store: it stayed" in system.output
    assert (cordoned(namespace), namespace.container_cgroup("other-0").pids()) == (nodes[1:], other)
    system.assert_nothing_left()


@pytest.mark.sample("{'zone': 'z2'}")
@pytest.mark.parametrize("target", [{"node": "n3"}, {"zone": "z2"}, {"labels": {"app": "far"}}], ids=str)
def test_targets_are_chosen_by_placement(namespace, target):
    """Only the matching member restarts, and only its pod gets a helper."""
    system = EchoSystem(namespace, workload(replicas=1, nodeName="n1"), workload(name="far", replicas=1, nodeName="n3"))
    system.describe(
        {"fault": "restart", "target": target}, members=[{"statefulset": one, "count": 1} for one in ("echo", "far")]
    )
    assert system.run("run") == 0, system.output
    assert (system.events("echo-0"), system.events("far-0")) == (["start"], ["start", "start"])
    assert "ephemeralContainers" not in namespace.get("pod", "echo-0")["spec"]


@pytest.mark.usefixtures("whole_cluster")
def test_plan_names_a_pod_that_could_not_return(namespace):
    """The node is tainted or cordoned, or the StatefulSet waits to be updated."""
    system = EchoSystem(namespace, workload(replicas=1, nodeName="n1")).describe(step("drain-node"))

    def warnings():
        return str(DRIVER.find_plan_warnings([system.plan]))

    assert "replaces pod" not in warnings()
    assert "unfinished update" not in warnings()
    for change, undo, text in (
        ("taint node n1 repair:NoSchedule", "taint node n1 repair-", "n1 has the taint repair"),
        ("cordon n1", "uncordon n1", "n1 is cordoned"),
    ):
        namespace.kubectl(*change.split())
        found = warnings()
        namespace.kubectl(*undo.split())
        assert text in found
    update = "spec: {updateStrategy: {type: OnDelete, rollingUpdate: null}, template: {metadata: {labels: {new: one}}}}"
    namespace.kubectl("patch", "statefulset", "echo", "--patch", update)
    eventually(lambda: "unfinished update" in warnings(), what=warnings)
