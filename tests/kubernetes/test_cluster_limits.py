"""CPU and memory limits reach the cgroups on the nodes, and are really gone when a run reports a clean end."""

import contextlib

import pytest

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.kubernetes.driver import DRIVER
from meshkit_chaos.faults import (
    CpuLimit,
    Impose,
    Lift,
    MemoryLimit,
    Start,
    Stop,
)
from meshkit_chaos.faults.conditions import Figure
from meshkit_chaos.slo import Duration
from tests.support.environments.cluster.echo_system import LIMITED, EchoSystem, container, step, workload
from tests.support.environments.polling import eventually

LONG = Duration.parse("5m")


def limited(**fields):
    return container(resources=LIMITED, **fields)


def fetch(namespace, path, pod="echo-0"):
    with contextlib.suppress(OSError), namespace.cluster.connect(namespace.addresses(pod)[0], 8000) as connection:
        connection.sendall(f"GET {path} HTTP/1.1\r\n\r\n".encode())
        connection.recv(1)


def test_a_pod_that_was_down_under_a_memory_limit_is_replaced(namespace):
    """The member is OOM-killed and backs off, so the kubelet would keep the limit. The summary names both reasons."""
    member = limited()
    member["command"][-1] = f"import os\nballast = b'1' * 40_000_000 * os.path.exists('/data/events')\n{member['command'][-1]}"
    system = EchoSystem(namespace, workload(member, replicas=1)).describe(step("memory-pressure", "10s", left="8mb"))
    run = system.start("run", "--out", "out")
    system.wait_for_event("effect.observed")
    assert namespace.pod_cgroup("echo-0").limits().memory < 2**25
    fetch(namespace, "/keep/50000000")
    assert run.wait() == 2, system.output
    assert all(words in system.output for words in ("OOMKilled", "CrashLoopBackOff", "replaced it", "may have repaired it")), (
        system.output
    )
    system.assert_nothing_left()


@pytest.mark.sample("up", "restarted")
@pytest.mark.parametrize("calls", [(), (Stop("echo-0"),), (Stop("echo-0"), Start("echo-0"))], ids=["up", "down", "restarted"])
def test_a_cpu_limit_is_lifted_on_the_node(namespace, calls):
    """The pod stays only if its container ran all the time."""
    system = EchoSystem(namespace, workload(limited(), replicas=1)).describe(step("cpu-pressure", share="30%"), step("stop"))
    uid = namespace.get("pod", "echo-0")["metadata"]["uid"]
    with system.claimed():
        system.pull(Impose(member="echo-0", condition=CpuLimit(share=0.3), layer="cpu", lasting=LONG))
        assert namespace.container_cgroup("echo-0").limits().cpu == 0.3
        for call in calls:
            system.pull(call)
        system.pull(Lift(member="echo-0", condition="limit-cpu", layer="cpu"))
        assert bool(system.observe()["echo-0"].conditions) == bool(calls)
        system.pull(Start("echo-0"))
        assert not system.observe()["echo-0"].conditions
        assert (namespace.get("pod", "echo-0")["metadata"]["uid"] != uid) == bool(calls)


def test_the_limit_is_lifted_even_if_the_node_has_no_room_for_the_request(namespace):
    """Another pod takes the CPU that the fault gave away. The revert fails with the kubelet's reason, but lifts the limit."""
    room = int(namespace.get("node", "n3")["status"]["allocatable"]["cpu"]) * 510
    member = container(resources={"requests": {"cpu": f"{room}m"}, "limits": {"cpu": f"{room * 2}m"}})
    system = EchoSystem(namespace, workload(member, replicas=1, nodeName="n3"))
    lift = Lift(member="echo-0", condition="limit-cpu", layer="cpu")
    with system.describe(step("cpu-pressure", share="10%"), lever_timeout="8s").claimed():
        system.pull(Impose(member="echo-0", condition=CpuLimit(share=0.1), layer="cpu", lasting=LONG))
        namespace.apply(workload(member, name="other", replicas=1, nodeName="n3"))
        namespace.wait_ready("statefulset/other")
        with pytest.raises(EnvironmentProblem, match="enough resource"):
            system.pull(lift)
        assert namespace.container_cgroup("echo-0").limits().cpu == room / 500
        namespace.kubectl("delete", "statefulset", "other", "--cascade=foreground")
        system.pull(lift)


def test_page_cache_is_named_as_the_reason_for_a_rejected_limit(namespace):
    """The kubelet gives no reason. The size in the hint works."""
    system = EchoSystem(namespace, workload(limited(), replicas=1)).describe(step("memory-pressure", left="4mb"))
    namespace.kubectl("exec", "echo-0", "--", "dd", "if=/dev/zero", "of=/data/file", "bs=1M", "count=50")
    with system.claimed():
        with pytest.raises(EnvironmentProblem, match="page cache") as caught:
            system.pull(Impose(member="echo-0", condition=MemoryLimit(more=4 * 10**6), layer="memory", lasting=LONG))
        left = int(caught.value.hint.partition("at least ")[2].partition("mb")[0]) * 10**6
        system.pull(Impose(member="echo-0", condition=MemoryLimit(more=left), layer="memory", lasting=LONG))
        assert namespace.container_cgroup("echo-0").limits().memory < 2**27


def test_each_of_several_limits_counts_only_its_own_hits(namespace):
    """The strictest limit applies. A limit that the member never reached has no evidence."""
    system = EchoSystem(namespace, workload(limited(), replicas=1)).describe(step("cpu-pressure", share="5%"))

    def measured(figure):
        return system.observe()["echo-0"].conditions["mild"].measured[figure]

    with system.claimed():
        for layer, share in (("strict", 0.05), ("mild", 0.9)):
            system.pull(Impose(member="echo-0", condition=CpuLimit(share=share), layer=layer, lasting=LONG))
        assert namespace.container_cgroup("echo-0").limits().cpu == 0.05
        eventually(lambda: fetch(namespace, "/bytes/10000000") or measured(Figure.THROTTLED_PERIODS), what="it is throttled")
        system.pull(Lift(member="echo-0", condition="limit-cpu", layer="strict"))
        assert namespace.container_cgroup("echo-0").limits().cpu == 0.9
        eventually(lambda: measured(Figure.SECONDS), what="there are samples")
        assert not measured(Figure.THROTTLED_PERIODS)
        with pytest.raises(EnvironmentProblem, match="would have no effect"):
            system.pull(Impose(member="echo-0", condition=CpuLimit(share=1), layer="none", lasting=LONG))


def test_a_helpers_load_does_not_prove_a_cpu_limit(namespace):
    """The member is nearly idle. Only the helper that pauses it reaches the pod's limit."""
    limit = {"id": "limit", "fault": "cpu-pressure", "target": {"names": ["echo-0"]}, "with": {"share": "20%"}}
    system = EchoSystem(namespace, workload(limited(), replicas=1)).describe(
        limit, {"wait": "2s"}, step("pause", "1s"), {"revert": "limit"}
    )
    assert system.run("run") == 2, system.output
    assert "never throttled" in system.output
    assert "also slows the helper" in system.output


def test_a_limit_that_cannot_be_measured_gives_no_pass(namespace):
    """Pod Security rejects the pod that reads the cgroups, and ``plan`` warns about that."""
    system = EchoSystem(namespace, workload(limited(), replicas=1), level="baseline").describe(
        step("cpu-pressure", share="50%")
    )
    assert "cannot be measured" in DRIVER.find_plan_warnings([system.plan])[0]
    assert system.run("run") == 2, system.output
    assert "violates PodSecurity" in system.output
    assert "warning: cpu-pressure cannot be measured" in system.output
    system.assert_nothing_left()


def test_helpers_do_not_use_up_the_memory_that_is_left_and_exit_when_idle(namespace):
    """The process helper alone needs more than half of it. A later run waits a minute for both helpers to exit."""
    steps = step("pause"), step("partition"), step("memory-pressure", left="8mb")
    system = EchoSystem(namespace, workload(limited())).describe(*steps)
    with system.claimed():
        system.pull(Impose(member="echo-0", condition=MemoryLimit(more=8 * 10**6), layer="memory", lasting=LONG))
        pod = namespace.pod_cgroup("echo-0")
        assert pod.limits().memory - int(pod.read("memory.usage_in_bytes")) == pytest.approx(8e6, abs=2e6)
    with system.describe(step("memory-pressure", left="8mb")).claimed():
        helpers = namespace.get("pod", "echo-0")["status"]["ephemeralContainerStatuses"]
        assert [list(helper["state"]) for helper in helpers] == [["terminated"]] * 2


def test_a_limit_from_outside_ends_the_fault(namespace):
    """The report gives the value that the revert replaces."""
    system = EchoSystem(namespace, workload(limited(), replicas=1)).describe(step("memory-pressure", left="8mb"))
    with system.claimed():
        system.pull(Impose(member="echo-0", condition=MemoryLimit(more=8 * 10**6), layer="memory", lasting=LONG))
        assert system.observe()["echo-0"].conditions
        patch = "spec: {containers: [{name: main, resources: {limits: {memory: 128Mi}}}]}"
        namespace.kubectl("patch", "pod", "echo-0", "--subresource=resize", "--patch", patch)
        assert not system.observe()["echo-0"].conditions
        assert "128Mi" in system.environment.take_incidents()[0].message


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("change", "cpu", "mebibytes"),
    [("memory: 256Mi", 1, 256), ("memory: 96Mi", 1, 96), ("cpu: 1500m", 1.5, 128), ("cpu: 600m", 1, 128)],
)
def test_a_revert_never_lowers_a_limit_from_outside(namespace, change, cpu, mebibytes):
    """The original limits are one CPU and 128 MiB, and the fault lowers only the CPU."""
    system = EchoSystem(namespace, workload(limited(), replicas=1)).describe(step("cpu-pressure", share="30%"))

    def resize(limits):
        patch = f"spec: {{containers: [{{name: main, resources: {{limits: {{{limits}}}}}}}]}}"
        namespace.kubectl("patch", "pod", "echo-0", "--subresource=resize", "--patch", patch)

    def wait_for_limits(*expected):
        limits = namespace.container_cgroup("echo-0").limits
        eventually(lambda: (limits().cpu, limits().memory / 2**20) == expected, what=f"the limits are {expected}")

    with system.claimed():
        system.pull(Impose(member="echo-0", condition=CpuLimit(share=0.3), layer="cpu", lasting=LONG))
        resize(change)
        system.pull(Lift(member="echo-0", condition="limit-cpu", layer="cpu"))
        wait_for_limits(cpu, mebibytes)
        resize("cpu: 1, memory: 128Mi")
        wait_for_limits(1, 128)


def test_no_helper_is_added_to_a_pod_that_is_nearly_full(namespace):
    """The helper's start would get the member OOM-killed."""
    system = EchoSystem(namespace, workload(limited())).describe(step("pause"))
    eventually(lambda: system.echoes("echo-1", namespace.addresses("echo-0")[0]), what="the member serves")
    for _ in range(28):
        fetch(namespace, "/keep/4000000")
    for fault in ("kill", "partition"):
        assert system.describe(step(fault)).run("run") == 2, system.output
        assert "left under its memory limit" in system.output
    assert "ephemeralContainers" not in namespace.get("pod", "echo-0")["spec"]
    system.assert_nothing_left()


def test_the_outage_from_replacing_a_healthy_pod_is_no_failure(namespace):
    """The member recovers from its OOM kill during the hold, and needs four seconds for each start."""
    member = limited(volumeMounts=[], workingDir="/data", env=[{"name": "START_DELAY", "value": "4"}])
    system = EchoSystem(namespace, workload(member, replicas=1, volumes=[]))
    system.describe(step("memory-pressure", "12s", left="8mb"), scenario={"objectives": [{"recover": "up", "within": "1s"}]})
    run = system.start("run", "--out", "out")
    system.wait_for_event("effect.observed")
    fetch(namespace, "/keep/50000000")
    assert (run.wait(), "the miss is excused" in system.output) == (2, True), system.output


def test_a_member_that_mounts_no_temporary_volume_can_pass_after_an_oom_kill(namespace):
    """Its new pod starts from the same data as a restarted container."""
    system = EchoSystem(namespace, workload(limited(volumeMounts=[], workingDir="/data"), replicas=1))
    patient = {"objectives": [{"recover": "up", "within": "20s"}]}  # the time includes the pod's replacement
    run = system.describe(step("memory-pressure", "10s", left="8mb"), scenario=patient).start("run", "--out", "out")
    system.wait_for_event("effect.observed")
    fetch(namespace, "/keep/50000000")
    assert (run.wait(), "replaced it" in system.output) == (0, True), system.output


@pytest.mark.sample("true")
@pytest.mark.parametrize("otherwise", ["exit 1", "exit 0", "{ sleep 2; exit 3; }", "sleep 999", "exit 137", "true"])
def test_a_member_that_only_its_new_pod_repairs_gives_no_pass(namespace, otherwise):
    """After its OOM kill, the member finds its own lock in an ``emptyDir`` volume. Even a ready member may be broken."""
    member = limited(command=["sh", "-c", f'mkdir /data/lock || {otherwise}; exec "$@"', "-", *limited()["command"]])
    system = EchoSystem(namespace, workload(member, replicas=1)).describe(step("memory-pressure", "12s", left="16mb"))
    run = system.start("run", "--out", "out")
    system.wait_for_event("effect.observed")
    fetch(namespace, "/keep/50000000")
    assert (run.wait(), "may have repaired it" in system.output) == (2, True), system.output


@pytest.mark.sample(1)
@pytest.mark.parametrize(("drain_s", "limit"), [(15, "1s"), (0, "6s")], ids=["no false pass", "no false fail"])
def test_a_member_that_recovers_just_before_its_replacement_gives_no_verdict(namespace, drain_s, limit):
    """The member serves about three seconds after the revert. With a long drain, its replacement causes no second outage."""
    member = limited(volumeMounts=[], workingDir="/data", env=[{"name": "START_DELAY", "value": "8"}])
    member["readinessProbe"] = {"httpGet": {"port": 8000}, "periodSeconds": 1}
    member["lifecycle"] = {"preStop": {"sleep": {"seconds": drain_s}}}
    system = EchoSystem(namespace, workload(member, kind="Deployment", replicas=1, volumes=[]))
    system.describe(step("memory-pressure", "6s", left="8mb"), scenario={"objectives": [{"recover": "up", "within": limit}]})
    pod = namespace.get("pods")["items"][0]["metadata"]["name"]
    run = system.start("run", "--out", "out")
    system.wait_for_event("effect.observed")
    fetch(namespace, "/keep/50000000", pod)
    assert (run.wait(), "replaced it" in system.output) == (2, True), system.output
