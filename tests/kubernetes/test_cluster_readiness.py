"""A pod's Ready status lags behind its probe in both directions."""

import signal

import pytest

from tests.support.environments.cluster.cluster_crashes_setup import journal_pid, send
from tests.support.environments.cluster.echo_system import EchoSystem, container, service, step, workload
from tests.support.environments.cluster.pack_projects import init_as_viewer

READY = {"indicators": {"up": {"probe": {"ready": True, "need": "all"}}}}
STEADY = {"steady_state": {"for": "3s", "within": "1m", "indicators": ["up"]}}


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("period_s", "threshold", "in_sidecar", "heals"),
    [(5, 10, False, False), (3, 15, True, False), (8, 6, False, False), (5, 12, False, True)],
)
def test_a_failing_probe_is_not_clean(namespace, period_s, threshold, in_sidecar, heals):
    """The probe fails from the fault on, but the scenario is over before the pod becomes unready."""
    probe = {"exec": {"command": ["sh", "-c", "test ! -e /data/stuck"]}, "periodSeconds": period_s, "timeoutSeconds": 3}
    probed = {"readinessProbe": probe | {"failureThreshold": threshold}}
    containers = [container(), container("side", command=["sleep", "999"]) | probed] if in_sidecar else [container() | probed]
    system = EchoSystem(namespace, workload(*containers, replicas=1))
    system.describe(step("pause", "6s"), file=READY, scenario=STEADY | {"rollback": {"within": "20s"}})
    run = system.start("run", "--out=out")
    system.wait_for_event("fault.injected")
    namespace.kubectl("exec", "echo-0", "--", "sh", "-c", ": >/data/stuck" + "; sleep 25; rm /data/stuck" * heals)
    assert run.wait() == (0 if heals else 3), system.output
    assert f"onset_within: {10 + period_s * threshold}s" in system.output
    namespace.kubectl("exec", "echo-0", "--", "sh", "-c", "rm -f /data/stuck")
    namespace.wait_ready("statefulset/echo")
    assert system.run("recover", "out", "--wait=3m") == 0, system.output


def test_recover_waits_until_the_pod_is_ready(namespace):
    """The pod needs four probes after the revert."""
    probe = {"httpGet": {"port": 8000}, "periodSeconds": 3, "failureThreshold": 1, "successThreshold": 4}
    system = EchoSystem(namespace, workload(container(readinessProbe=probe), replicas=1)).describe(step("pause", "60s"))
    run = system.start("run", "--out=out")
    system.wait_for_event("fault.injected")
    namespace.kubectl("wait", "pod/echo-0", "--for=condition=Ready=false")
    for signum in (signal.SIGSTOP, signal.SIGKILL):
        for pid in (run.pid, journal_pid(system, "run.started"), journal_pid(system, "watchdog.started")):
            send(pid, signum)
    run.wait()
    assert system.run("recover", "out", "--wait=1m") == 0, system.output
    assert namespace.get("pods")["items"][0]["status"]["containerStatuses"][0]["ready"]


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("start_s", "probe", "code"),
    [
        (20, None, 1),
        (14, {"exec": {"command": ["sh", "-c", ":"]}}, 1),
        (14, {"tcpSocket": {"port": 8000}}, 0),
        (0, None, 0),
    ],
)
def test_the_starter_scenario_for_a_service_covers_the_restart(namespace, start_s, probe, code):
    """Without a real readiness probe, the Service sends requests to a pod that does not listen yet."""
    command = ["sh", "-c", f"mkdir /data/started || sleep {start_s}; exec python3 -m http.server 8000"]
    main = container(command=command, readinessProbe=probe and probe | {"periodSeconds": 1, "timeoutSeconds": 3})
    system = EchoSystem(namespace, workload(main, terminationGracePeriodSeconds=1), service())
    namespace.wait_ready("statefulset/echo")
    init_as_viewer(namespace, system.folder, "--from=statefulset/echo")
    assert system.run("run", "service-survives-crash", KUBECONFIG=str(namespace.kubeconfig)) == code, system.output


@pytest.mark.sample(1)
@pytest.mark.usefixtures("whole_cluster")  # a drain cordons a node
@pytest.mark.parametrize(
    ("scenario", "is_sound"), [("echo-rollout", True), ("echo-rollout", False), ("echo-drained", True), ("echo-drained", False)]
)
def test_the_starter_scenarios_of_a_deployment_find_a_missing_readiness_probe(namespace, scenario, is_sound):
    """Without the probe, the Service sends requests to each new pod before it listens. A sidecar is listed first."""
    probe = {"httpGet": {"port": 8000}, "periodSeconds": 1, "timeoutSeconds": 3} if is_sound else None
    main = container(command=["sh", "-c", "sleep 4; exec python3 -m http.server 8000"], readinessProbe=probe)
    sidecar = container("logs", command=["sleep", "999"], ports=[{"containerPort": 2020}])
    spread = {"maxSkew": 1, "topologyKey": "kubernetes.io/hostname", "whenUnsatisfiable": "ScheduleAnyway"}
    pod = {"topologySpreadConstraints": [spread | {"labelSelector": {"matchLabels": {"app": "echo"}}}]}
    manifest = workload(sidecar, main, kind="Deployment", replicas=2, terminationGracePeriodSeconds=4, **pod)
    system = EchoSystem(namespace, manifest, service())
    namespace.wait_ready("deployment/echo")
    init_as_viewer(namespace, system.folder, "--from=deployment/echo")
    code = system.run("run", scenario, "--allow-upgrade", "--allow-cordon", KUBECONFIG=str(namespace.kubeconfig))
    assert code == (0 if is_sound else 1), system.output
    system.assert_nothing_left()
