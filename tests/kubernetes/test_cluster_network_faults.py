"""The built-in injector's network faults affect the packets that the tests themselves send from the pods."""

import contextlib
import os
import signal

from meshkit_chaos.faults import (
    Kill,
    LinkPolicy,
    Shape,
    Start,
    Stop,
    Unshape,
)
from meshkit_chaos.slo import Duration, Ratio
from tests.support.environments.cluster.echo_system import EchoSystem, service, step, workload
from tests.support.environments.polling import eventually

DNS_QUERY = b"\0\1\1\0\0\1\0\0\0\0\0\0\7cluster\5local\0\0\1\0\1"


def shape(sender="echo-0", towards=("echo-1",), *, layer="fault", lasting="2m", **policy):
    return Shape(member=sender, towards=towards, policy=LinkPolicy(**policy), layer=layer, lasting=Duration.parse(lasting))


@contextlib.contextmanager
def injected(system, call):
    system.pull(call)
    yield
    system.pull(Unshape(member=call.member, layer=call.layer))


def cluster_ips(namespace, name):
    return namespace.get("service", name)["spec"]["clusterIPs"]


def test_faults_catch_both_families_and_services(namespace):
    """Requests or responses are lost on every route. The tool counts exactly those packets, and spares other traffic."""
    system = EchoSystem(namespace, workload(), service("second", pod="echo-1")).describe(step("partition"))
    routes = [*((one, 9000) for one in namespace.addresses("echo-1")), *((one, 90) for one in cluster_ips(namespace, "second"))]
    with system.claimed():
        eventually(lambda: all(system.echoes("echo-0", *route) for route in routes), what="all routes work", within=30)
        for call in (
            shape(cut=True, only="udp"),
            shape("echo-1", ("echo-0",), cut=True, only="port", port="udp", port_of=("echo-1",)),
        ):
            with injected(system, call):
                assert [system.echoes("echo-0", *route) for route in routes] == [0] * 4
                assert system.observe()[call.member].counts["fault"].dropped == 20
        for call in (shape(loss=Ratio(0.5)), shape("echo-1", ("echo-0",), loss=Ratio(0.5))):
            with injected(system, call):
                received = sum(system.echoes("echo-0", *route, packets=50) for route in routes)
                assert 60 < received < 140
                assert 200 <= system.observe()[call.member].counts["fault"].seen < 215  # with IPv6 neighbour discovery
        resolver = namespace.kubectl("exec", "echo-0", "--", "grep", "nameserver", "/etc/resolv.conf").split()[1]
        with injected(system, shape(cut=True, only="dns", port_of=("echo-0",))):
            assert not system.echoes("echo-0", resolver, 53, data=DNS_QUERY)
            eventually(lambda: system.echoes("echo-1", resolver, 53, data=DNS_QUERY), what="the other pod has DNS", within=10)
            eventually(lambda: all(system.echoes("echo-0", *route) for route in routes), what="all routes work", within=10)
        assert len(namespace.get("pod", "echo-0")["spec"]["ephemeralContainers"]) == 1


def test_a_service_with_several_pods_is_no_way_around_a_fault(namespace):
    """Cuts and queues apply behind it. A queue that could not apply to one of its pods alone is not reported as in force."""
    shared = service()
    shared["spec"]["selector"] = {"serves": "yes"}
    system = EchoSystem(namespace, workload(replicas=3), shared).describe(step("partition"))
    namespace.kubectl("label", "pod", "echo-1", "echo-2", "serves=yes")
    address, both = cluster_ips(namespace, "echo")[0], ("echo-1", "echo-2")
    with system.claimed():
        eventually(lambda: system.echoes("echo-0", address, 90), what="the Service works", within=30)
        with injected(system, shape(towards=both, cut=True)):
            assert not system.echoes("echo-0", address, 90)
        with (
            injected(system, shape("echo-1", ("echo-0",), cut=True)),
            injected(system, shape("echo-2", ("echo-0",), loss=Ratio(1))),
        ):
            assert not any(system.echoes("echo-0", address, 90) for _ in range(6))
        with injected(system, shape(towards=both, rate=8000)):
            assert system.echoes("echo-0", address, 90, packets=10, data=bytes(1200)) < 5
            assert system.observe()["echo-0"].counts["fault"].delayed
        with injected(system, shape(rate=8000)):
            system.echoes("echo-0", address, 90)
            assert "echo-0 used a Service" in system.observe()["echo-0"].layers[0]


def test_a_cut_survives_a_crash_and_expires_without_its_helper(namespace):
    """The kernel ends the fault, and the revert removes the empty tables with a new helper. A new pod ends the fault early."""
    system = EchoSystem(namespace).describe(step("partition"), step("kill"))
    address = namespace.addresses("echo-1")[0]
    with system.claimed():
        with injected(system, shape(cut=True)):
            system.pull(Kill("echo-1"), Start("echo-1"))
            assert not system.echoes("echo-0", address)
            assert system.observe()["echo-0"].layers == ("fault",)
        with injected(system, shape(cut=True, lasting="6s")):
            helper = namespace.get("pod", "echo-1")["spec"]["ephemeralContainers"]
            name = next(one["name"] for one in helper if "network" in one["name"])
            for pid in namespace.container_cgroup("echo-1", name).pids():
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            assert not system.echoes("echo-0", address)
            eventually(lambda: system.echoes("echo-0", address), what="the cut expires", within=10)
            assert "fault" not in system.observe()["echo-0"].layers
        assert not namespace.in_pod_network("echo-1", "nft", "list", "tables")
        with injected(system, shape(cut=True)):
            system.pull(Stop("echo-1"), Start("echo-1"))
            assert "was deleted or replaced" in system.observe()["echo-0"].layers[0]


def test_a_fault_is_reverted_in_a_pod_with_exited_helpers(namespace):
    """The API server lists ephemeral containers in no useful order, so an earlier helper's exit must not count as clean-up."""
    system = EchoSystem(namespace).describe(step("partition"))
    address = namespace.addresses("echo-1")[0]

    def running():
        statuses = namespace.get("pod", "echo-1")["status"]["ephemeralContainerStatuses"]
        return [one["name"] for one in statuses if "running" in one["state"]]

    for call in (shape(cut=True), shape(loss=Ratio(1)), shape("echo-1", ("echo-0",), rate=8000)):
        with system.claimed():
            with injected(system, call):
                assert system.echoes("echo-0", address, data=bytes(1200)) < 5
            assert not namespace.in_pod_network("echo-1", "nft", "list", "tables")
        for pid in namespace.container_cgroup("echo-1", *running()).pids():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGTERM)
        eventually(lambda: not running(), what="the helper exits")


def test_a_fault_is_reverted_although_the_lease_was_deleted(namespace):
    """The Lease had the only undo record in the cluster."""
    system = EchoSystem(namespace).describe(step("partition"))
    with system.claimed(), injected(system, shape(cut=True)):
        namespace.kubectl("delete", "lease", "meshkit-chaos")
        assert system.observe()["echo-0"].layers == ("fault",)
