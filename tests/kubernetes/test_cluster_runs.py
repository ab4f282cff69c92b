"""Whole runs on the cluster give the verdict and the reason that the system's behaviour calls for."""

import re
import shutil

import pytest

from tests.support.environments.cluster.echo_system import (
    LIMITED,
    URL,
    EchoSystem,
    container,
    service,
    service_probe,
    step,
    workload,
)


@pytest.mark.sample("True")
@pytest.mark.parametrize("limited", [False, True])
def test_a_workload_through_a_service_finds_lost_writes(namespace, limited):
    """Redis without persistence loses its set in a crash. Under a limit, the revert's new pod may be the cause."""
    redis = container(
        resources=LIMITED,
        image="localhost/redis:1",
        command=["redis-server", "--port", "8000", "--protected-mode", "no", "--save", ""],
    )
    tcp = {"address": "echo.${member.namespace}.svc.cluster.local:80", "until": "+PONG\r\n"}
    ping = {"tcp": {"address": "${member.host}:8000", "send": "PING\r\n", "expect": "+PONG"}}
    operations = {
        "add": {"tcp": tcp | {"send": "SADD ${key} ${value}\r\nPING\r\n", "expect": ":1"}},
        "read": {
            "tcp": tcp | {"send": "SMEMBERS ${key}\r\nPING\r\n", "expect": "*"},
            "value": {"pattern": r"(?m)^([0-9]+)\r$"},
        },
    }
    numbers = {"model": "set", "clients": 1, "every": "200ms", "operations": operations}
    file = {"indicators": {"up": {"probe": ping | {"every": "500ms", "timeout": "1s"}}}, "workloads": {"numbers": numbers}}
    system = EchoSystem(namespace, workload(redis, replicas=1), service())
    both = {"parallel": [[step("cpu-pressure", "15s", share="5%")], [{"wait": "5s"}, step("restart")]]}
    system.describe(
        both if limited else step("restart"), scenario={"objectives": [{"consistent": "numbers"}]}, file=file, ready=ping
    )
    assert system.run("run", "--allow-writes") == 1 + limited, system.output
    assert ("excused, because pod echo-0: meshkit-chaos replaced it and emptied" in system.output) == limited
    assert "lost" in system.output
    system.assert_nothing_left()


@pytest.mark.sample(1)
@pytest.mark.parametrize("grace", [1, 30])
def test_a_restart_by_the_liveness_probe_is_named(namespace, grace):
    """The kubelet kills the frozen member during the hold, or its SIGTERM arrives after the hold."""
    probe = {"httpGet": {"port": 8000}, "periodSeconds": 1, "failureThreshold": 2, "initialDelaySeconds": 5}
    system = EchoSystem(namespace, workload(container(livenessProbe=probe), replicas=1, terminationGracePeriodSeconds=grace))
    code = system.describe(step("pause", "10s")).run("run")
    assert "failed liveness probe" in system.output
    assert "exited with code 0" in system.output or grace == 1  # an aborted run can end before the kubelet reports the exit
    assert code == 2 or grace > 1, system.output
    system.assert_nothing_left()


def test_an_eviction_by_someone_else_is_named(namespace):
    """The run is inconclusive although the new pod starts too slowly, and gives Kubernetes' reason."""
    system = EchoSystem(namespace, workload(container(env=[{"name": "START_DELAY", "value": "8"}])))
    system.describe(step("pause", "6s"), scenario={"objectives": [{"recover": "up", "within": "2s"}]})
    run = system.start("run", "--out", "out")
    system.wait_for_event("fault.injected")
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "echo-1"}}
    namespace.cluster.request("POST", f"/api/v1/namespaces/{namespace.name}/pods/echo-1/eviction", eviction)
    assert run.wait() == 2, system.output
    assert "EvictionByEvictionAPI" in system.output


@pytest.mark.sample(1)
@pytest.mark.parametrize("fault", ["rolling-restart", "restart", "stop"])
def test_a_slow_start_counts_as_recovery_time(namespace, fault):
    """The member needs eight seconds, and the limit is three."""
    system = EchoSystem(namespace, workload(container(env=[{"name": "START_DELAY", "value": "8"}]), replicas=1))
    system.describe(step(fault), scenario={"objectives": [{"recover": "up", "within": "3s"}]})
    assert system.run("run") == 1, system.output


@pytest.mark.sample("native sidecar")
@pytest.mark.parametrize("broken", ["member", "sidecar", "native sidecar"])
def test_a_container_that_stays_unready_is_not_clean(namespace, broken):
    """The member responds again after its restart, but its pod has dropped out of every Service."""
    probe = {"exec": {"command": ["sh", "-c", "test $(wc -l </data/events) = 1"]}, "periodSeconds": 1, "failureThreshold": 1}
    sidecar = container("side", command=["sleep", "9999"], readinessProbe=probe)
    pod = {
        "member": {"containers": [container(readinessProbe=probe)]},
        "sidecar": {"containers": [container(), sidecar]},
        "native sidecar": {"initContainers": [sidecar | {"restartPolicy": "Always"}]},
    }
    system = EchoSystem(namespace, workload(replicas=1, terminationGracePeriodSeconds=1, **pod[broken]))
    system.describe(step("stop", "3s"), scenario={"rollback": {"within": "12s"}}, ready={"http": {"url": URL}, "within": "10s"})
    assert system.run("run") == 3, system.output
    assert "in the pod of echo-0 is no longer ready" in system.output
    namespace.kubectl("delete", "pod", "echo-0")
    namespace.wait_ready("statefulset/echo")
    assert system.run("recover", "--env", "echo.yaml", "--wait", "1m") == 0, system.output


@pytest.mark.sample("recover-17-1")
@pytest.mark.parametrize(
    ("objective", "delay", "code"), [("converge", "0", 0), ("converge", "40", 1), ("recover", "0", 0), ("recover", "17", 1)]
)
def test_a_deployments_new_pod_counts_while_the_old_one_lingers(namespace, objective, delay, code):
    """The old pod stops serving at once, but takes 20 seconds to exit."""
    member = container(env=[{"name": "START_DELAY", "value": delay}])
    member["command"][-1] = member["command"][-1].replace('log("term")', 'os.execlp("sleep", "sleep", "20")')
    system = EchoSystem(namespace, workload(member, kind="Deployment", replicas=1))
    system.describe(
        step("rolling-restart"), scenario={"objectives": [{objective: "up", "within": "12s", "disturbance": "optional"}]}
    )
    assert system.run("run") == code, system.output


@pytest.mark.sample(1)
@pytest.mark.parametrize("kind", ["StatefulSet", "Deployment"])
def test_a_scale_up_gives_no_pass(namespace, kind):
    """The new pod could have hidden the fault from the clients."""
    system = EchoSystem(namespace, workload(kind=kind, replicas=1)).describe(step("pause", "8s"))
    run = system.start("run", "--out", "out")
    system.wait_for_event("fault.injected")
    namespace.kubectl("scale", kind, "echo", "--replicas=2")
    assert (run.wait(), "scale-up" in system.output) == (2, True), system.output


@pytest.mark.sample(1)
@pytest.mark.parametrize("stopped", ["echo-0", "echo-1"])
def test_a_probe_through_a_service_does_not_stay_with_a_healthy_pod(namespace, stopped):
    """The Service keeps sending half of all new connections to the stopped member."""
    careless = service()
    careless["spec"] |= {"publishNotReadyAddresses": True, "ipFamilyPolicy": "SingleStack"}
    scenario = {"objectives": [{"stay": "up", "during": "hold", "allowed": "10%", "tolerate": "0s"}]}
    system = EchoSystem(namespace, workload(), careless)
    system.describe(step("stop", "15s", on=stopped), scenario=scenario, file=service_probe(every="500ms", need="all"))
    assert system.run("run") == 1, system.output


@pytest.mark.sample(1)
@pytest.mark.parametrize("fault", ["kill", "restart", "stop"])
def test_recovery_counts_from_a_start_that_crashes_at_once(namespace, fault):
    """The second and third starts fail, and the kubelet's back-off delays the one that works."""
    script = 'echo >>/data/n; case $(wc -l </data/n) in 2|3) exit 1; esac; exec "$@"'
    system = EchoSystem(namespace, workload(container(command=["sh", "-c", script, "-", *container()["command"]]), replicas=1))
    system.describe(step(fault), scenario={"objectives": [{"recover": "up", "within": "6s"}]})
    assert system.run("run") == 1, system.output


@pytest.mark.sample(1)
@pytest.mark.parametrize(("fault", "limit", "code"), [("kill", "2s", 2), ("kill", "25s", 0), ("restart", "6s", 0)])
def test_a_pre_stop_sleep_does_not_fail_a_crash(namespace, fault, limit, code):
    """The dead member stays in the Service during the sleep, which a real crash would not run."""
    single = service()
    single["spec"]["ipFamilyPolicy"] = "SingleStack"
    system = EchoSystem(namespace, workload(container(lifecycle={"preStop": {"sleep": {"seconds": 8}}})), single)
    scenario = {"objectives": [{"converge": "up", "within": limit, "disturbance": "optional"}]}
    system.describe(step(fault, "4s"), scenario=scenario, file=service_probe(every="500ms", timeout="1s"), lever_timeout="6s")
    assert (system.run("run"), "preStop sleep" in system.output) == (code, fault == "kill"), system.output
    assert "→ invalid" not in system.output


def test_recover_explains_how_to_forget_a_dirty_system_that_was_deleted(namespace):
    """The member cannot restart because of its own lock, and its user then deletes the namespace."""
    member = container(command=["sh", "-c", 'mkdir /data/lock && exec "$@"', "-", *container()["command"]])
    system = EchoSystem(namespace, workload(member, replicas=1)).describe(step("kill"), scenario={"rollback": {"within": "5s"}})
    admin = {"KUBECONFIG": str(namespace.kubeconfig)}
    assert system.run("run", **admin) == 3, system.output
    namespace.cluster.kubectl("delete", "namespace", namespace.name)
    assert system.run("recover", "echo", "--accept", "--wait=2m", **admin) == 3, system.output
    named = re.search(r"remove (/[^\s,]+)", system.output)
    assert named, system.output
    assert named[1].startswith(str(system.folder))
    shutil.rmtree(named[1])
    assert system.run("recover", **admin) == 0, system.output


def test_the_environment_of_a_deleted_namespace_can_be_removed(namespace):
    """The advice of `recover` works."""
    system, admin = (
        EchoSystem(namespace, workload(replicas=1)).describe(step("pause")),
        {"KUBECONFIG": str(namespace.kubeconfig)},
    )
    assert system.run("env", "up", "echo.yaml", **admin) == 0, system.output
    namespace.kubectl("delete", "namespace", namespace.name)
    assert (system.run("recover", "--env=echo.yaml", **admin), "env down" in system.output) == (3, True), system.output
    assert system.run("env", "down", "echo", **admin) == 0, system.output
