"""The built-in injector freezes, kills and stops members, as seen in the processes on the nodes."""

import contextlib
import os
import signal

import pytest

from meshkit_chaos.base.errors import CannotRun, EnvironmentProblem
from meshkit_chaos.faults import (
    Kill,
    Pause,
    Resume,
    Start,
    Stop,
)
from tests.support.environments.cluster.echo_system import RESTRICTED, EchoSystem, budget, container, step, workload
from tests.support.environments.polling import eventually

GUARANTEED = {side: {"cpu": "1", "memory": "128Mi"} for side in ("requests", "limits")}
DROPS_ROOT = ["python3", "-Sc", f"import os\nos.setgid(7)\nos.setuid(7)\n{container()['command'][-1]}"]
ON_NODE = {"helper_image": "localhost/busybox:1", "pause_helper": {"image": "localhost/busybox:1"}}


@pytest.mark.sample("restricted", "drops root", "from the node")
@pytest.mark.parametrize(
    ("manifest", "level", "keys"),
    [
        pytest.param(workload(container(securityContext=RESTRICTED), replicas=1), "restricted", {}, id="restricted"),
        pytest.param(workload(container(resources=GUARANTEED), replicas=1), "", {}, id="guaranteed"),
        pytest.param(workload(replicas=1, shareProcessNamespace=True), "baseline", {}, id="shared processes"),
        pytest.param(workload(container(securityContext=RESTRICTED), replicas=1), "", {}, id="not root"),
        pytest.param(workload(container(command=DROPS_ROOT), replicas=1), "", {}, id="drops root"),
        pytest.param(workload(replicas=1), "", ON_NODE, id="from the node"),
    ],
)
def test_members_are_frozen_killed_and_stopped(namespace, manifest, level, keys):
    """A kill sends no SIGTERM, the pod and its data stay, and the fourth start in a row does not wait for a back-off."""
    system = EchoSystem(namespace, manifest, level=level).describe(step("pause"), step("kill"), **keys)
    with system.claimed():
        cgroup = namespace.container_cgroup("echo-0")
        for _ in range(2):
            system.pull(Pause("echo-0"))
            assert [state.lower() for state in cgroup.states().values()] == ["t", "t"]
            assert system.observe()["echo-0"].paused
            system.pull(Resume("echo-0"))
            eventually(lambda: set(cgroup.states().values()) == {"S"}, what="it runs", within=5)
            assert not system.observe()["echo-0"].paused
        assert len(namespace.get("pod", "echo-0")["spec"].get("ephemeralContainers", ())) == (0 if keys else 1)
        system.pull(Kill("echo-0"))
        eventually(lambda: not system.observe()["echo-0"].up, what="it is down")
        assert not cgroup.pids()
        system.pull(Start("echo-0"))
        assert namespace.get("pod", "echo-0")["status"]["containerStatuses"][0]["lastState"]["terminated"]["exitCode"] == 137
        system.pull(Kill("echo-0"), Start("echo-0"))
        system.pull(Stop("echo-0"))
        assert not system.observe()["echo-0"].up
        system.pull(Start("echo-0"))
        assert system.events("echo-0") == ["start", "start", "start", "term", "start"]
        assert not system.environment.take_incidents()


@pytest.mark.sample(1)
@pytest.mark.parametrize("keys", [{}, ON_NODE], ids=["in the pod", "from the node"])
def test_a_freeze_ends_without_the_runner_and_with_a_killed_helper(namespace, keys):
    """The helper's timer resumes the member. If the helper is killed, the kernel or a new helper does."""
    system = EchoSystem(namespace, workload(replicas=1)).describe(step("pause"), lever_timeout="4s", **keys)
    with system.claimed():
        cgroup = namespace.container_cgroup("echo-0")
        system.pull(Pause("echo-0"), lasting="1s")
        eventually(lambda: set(cgroup.states().values()) == {"S"}, what="the freeze expires", within=15)
        assert not system.observe()["echo-0"].paused
        system.pull(Resume("echo-0"), Pause("echo-0"))
        pod = namespace.get("pods")["items"][-1]
        name = pod["spec"].get("ephemeralContainers", pod["spec"]["containers"])[0]["name"]
        for pid in namespace.container_cgroup(pod["metadata"]["name"], name).pids():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        system.pull(Resume("echo-0"))
        eventually(lambda: set(cgroup.states().values()) == {"S"}, what="it runs", within=5)


def test_a_member_that_cannot_be_traced_is_killed_but_not_frozen(namespace):
    """A process that changes its user may not be traced, as under Yama. The helper finds that user, and limits its CPU time."""
    member = container()
    busy = "import _thread, time\n_thread.start_new(lambda: [time.sleep(0.02) or sum(range(10**5)) for _ in range(10**6)], ())"
    member["command"][-1] = f"import os\nos.setgid(7)\nos.setuid(7)\n{busy}\n{member['command'][-1]}"
    system = EchoSystem(namespace, workload(member, replicas=1), level="baseline").describe(step("restart"))
    with system.claimed():
        with pytest.raises(EnvironmentProblem, match="may not trace") as caught:
            system.pull(Pause("echo-0"))
        assert "pause_helper" in caught.value.hint
        system.pull(Kill("echo-0"), Start("echo-0"))
        assert system.events("echo-0") == ["start", "start"]


def test_members_span_containers_and_workloads(namespace):
    """A fault on one container leaves the other in its pod alone, and a Deployment's member follows its new pod."""
    sidecar = container("side", env=[{"name": "PORT_OFFSET", "value": "1"}])
    members = [
        {"statefulset": "echo", "count": 1, "container": "main"},
        {"statefulset": "echo", "count": 1, "container": "side", "name": "side", "ports": {"http": 8001}},
        {"deployment": "web", "count": 1},
    ]
    system = EchoSystem(
        namespace, workload(container(), sidecar, replicas=1), workload(name="web", kind="Deployment", replicas=1)
    )
    with system.describe(step("kill"), step("rolling-restart"), members=members, ports={"http": 8000}).claimed():
        main, before = namespace.container_cgroup("echo-0", "main").pids(), system.observe()
        system.pull(Kill("side-0"), Start("side-0"))
        system.pull(Stop("side-0"), Start("side-0"), Stop("web-0"), Start("web-0"))
        assert [name for name, state in system.observe().items() if state.identity != before[name].identity] == [
            "side-0",
            "web-0",
        ]
        assert namespace.container_cgroup("echo-0", "main").pids() == main


def test_a_wrong_image_adds_nothing_to_the_members_pods(namespace):
    """An ephemeral container would try to pull it forever."""
    system = EchoSystem(namespace, workload(replicas=1)).describe(step("pause"), helper_image="localhost/missing:1")
    with pytest.raises(CannotRun, match="localhost/missing:1 does not run"), system.claimed():
        pass
    assert "ephemeralContainers" not in namespace.get("pod", "echo-0")["spec"]
    system.assert_nothing_left()


def test_a_file_without_a_helper_image_pauses_and_scales(namespace):
    """Neither needs Chaos Mesh. A second pod resumes the member if the first is killed, and only the last member is stopped."""
    keys = {"helper_image": None, "pause_helper": ON_NODE["pause_helper"], "stop_by": "scaling"}
    system = EchoSystem(namespace).describe(step("pause"), step("stop", on="echo-1"), **keys)
    with system.claimed():
        system.pull(Pause("echo-0"))
        helper = namespace.get("pods")["items"][-1]["metadata"]["name"]
        for pid in namespace.container_cgroup(helper).pids():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        eventually(lambda: namespace.get("pod", helper)["status"]["phase"] == "Failed", what="the helper has failed")
        assert system.observe()["echo-0"].paused
        assert set(namespace.container_cgroup("echo-0").states().values()) == {"T"}
        system.pull(Resume("echo-0"))
        with pytest.raises(EnvironmentProblem, match="a different pod"):
            system.pull(Stop("echo-0"))
        system.pull(Stop("echo-1"))
        assert [state.up for state in system.observe().values()] == [True, False]
        system.pull(Start("echo-1"))


def test_eviction_respects_the_disruption_budget(namespace):
    """The member keeps running until the budget allows its eviction."""
    system = EchoSystem(namespace, workload(), budget(0)).describe(step("stop"), step("rolling-restart"), stop_by="eviction")
    with system.claimed():
        before = system.observe()
        for calls in ((Stop("echo-0"),), (Stop("echo-0"), Start("echo-0"))):
            with pytest.raises(EnvironmentProblem, match=r"\(429\).*disruption budget"):
                system.pull(*calls)
        assert system.observe() == before
        namespace.apply(budget(1))
        eventually(lambda: namespace.get("pdb", "echo")["status"]["disruptionsAllowed"], what="the budget allows it")
        system.pull(*calls)
        assert system.observe()["echo-0"].identity != before["echo-0"].identity


def has_restarted(namespace, times: int) -> bool:
    (status,) = namespace.get("pod", "echo-0")["status"]["containerStatuses"]
    return status["restartCount"] == times and status["ready"]


@pytest.mark.sample("may exit")
@pytest.mark.parametrize("extra", [{}, {"may_exit": ["target"]}], ids=["plain", "may exit"])
def test_a_run_that_replaces_a_pod_in_back_off_does_not_pass(namespace, extra):
    """Without a request, the back-off cannot be skipped. The run also warns that the pod would lose its added label."""
    member = container(resources={}, volumeMounts=[], command=["httpd", "-f", "-p", "8000"], image="localhost/busybox:1")
    system = EchoSystem(namespace, workload(member, replicas=1, volumes=[], terminationGracePeriodSeconds=1))
    check = {"http": {"url": "http://${member.host}:8000/", "status": [404]}}
    system.describe(
        step("kill") | extra,
        file={"indicators": {"up": {"probe": check | {"every": "500ms", "timeout": "1s"}}}},
        ready=check | {"within": "40s"},
    )
    for restarts in (1, 2):  # each crash doubles the back-off
        os.kill(namespace.container_cgroup("echo-0").pids()[0], signal.SIGKILL)
        eventually(lambda restarts=restarts: has_restarted(namespace, restarts), what="the container runs again")
    namespace.kubectl("label", "pod", "echo-0", "role=primary")
    uid, codes = namespace.get("pod", "echo-0")["metadata"]["uid"], []
    while len(codes) < 5 and namespace.get("pod", "echo-0")["metadata"]["uid"] == uid:
        codes.append(system.run("run"))
    assert codes == [0] * (len(codes) - 1) + [2], system.output
    assert all(words in system.output for words in ("(role=primary)", "restart was not tested")), system.output
