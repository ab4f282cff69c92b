"""``rollout`` and a Deployment's ``upgrade`` are compared with a rollout that ``kubectl`` starts under a loop of requests."""

import contextlib
import os
import signal
import socket
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from meshkit_chaos.run.rollback.after_crash import read_events
from tests.support.environments.cluster.echo_system import URL, EchoSystem, container, service, service_probe, workload

SCRIPT = "trap 'sleep 2; exit' TERM; sleep 7; echo > /tmp/index.html; httpd -p 8000 -h /tmp; sleep 9999 & wait"
ROLLOUT, UPGRADE = ({"fault": fault, "target": {"share": "100%"}} for fault in ("rollout", "upgrade"))
SPREAD = {"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": {"app": "echo"}}}
ONE_POD_PER_NODE = {"affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [SPREAD]}}}


def start_system(
    namespace, step, *, replicas=2, strategy="RollingUpdate", blast=None, keys=None, objective=None, lifecycle=None, **pod
) -> EchoSystem:
    old, new = (namespace.cluster.add_image(f"localhost/versioned:{one}", files={"/version": one}) for one in "12")
    main = container(image=old, command=["sh", "-c", SCRIPT], readinessProbe={"tcpSocket": {"port": 8000}, "periodSeconds": 1})
    manifest = workload(main | ({"lifecycle": lifecycle} if lifecycle else {}), kind="Deployment", replicas=replicas, **pod)
    manifest["spec"]["strategy"] = {"type": strategy}
    scenario = {"objectives": [objective or {"always": "up", "tolerate": "4s"}], "blast_radius": {"members": blast or replicas}}
    environment = {"ready": {"http": {"url": URL}, "within": "30s"}, "upgrade": {"to": {"image": new}}} | (keys or {})
    return EchoSystem(namespace, manifest, service()).describe(step, scenario=scenario, file=service_probe(), **environment)


def template(namespace) -> dict:
    deployment = namespace.get("deployment", "echo")
    annotations = (one["metadata"].get("annotations", {}) for one in namespace.get("deployments,replicasets")["items"])
    assert [key for own in annotations for key in own if "meshkit" in key] == []
    return deployment["spec"]["template"]["spec"] | {"at": deployment["spec"]["template"]["metadata"].get("annotations") or {}}


def is_real_rollout_healthy(namespace) -> bool:
    """Return whether ``kubectl rollout restart`` ends, and the Service is never down for more than 4 s meanwhile."""
    address, served = namespace.get("service", "echo")["spec"]["clusterIP"], [time.monotonic()]
    namespace.kubectl("rollout", "restart", "deployment/echo")
    with ThreadPoolExecutor() as pool, namespace.cluster.network():
        status = pool.submit(namespace.kubectl, "rollout", "status", "deployment/echo", "--timeout=60s", check=False)
        while not status.done():
            with contextlib.suppress(OSError), socket.create_connection((address, 80), timeout=0.5) as connection:
                connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
                served += [time.monotonic()] if b" 200 " in connection.recv(100) else []
            time.sleep(0.1)
    longest = max(later - earlier for earlier, later in zip(served, [*served[1:], time.monotonic()], strict=True))
    assert len(served) > 1, "the Service was never reached"
    return "successfully rolled out" in status.result() and longest <= 4


@pytest.mark.sample("one-replica-upgrade")
@pytest.mark.parametrize("step", [ROLLOUT, UPGRADE], ids=["rollout", "upgrade"])
@pytest.mark.parametrize(
    ("settings", "is_healthy"),
    [({}, True), ({"replicas": 1}, True), ({"strategy": "Recreate"}, False), ({"replicas": 3, **ONE_POD_PER_NODE}, False)],
    ids=["default", "one-replica", "recreate", "unschedulable"],
)
def test_the_verdict_agrees_with_a_real_rollout(namespace, step, settings, is_healthy):
    """The template is as before, except that a complete restart keeps its annotation."""
    system, hangs = start_system(namespace, step, **settings), "affinity" in settings
    before = template(namespace)
    assert system.run("run", "--allow-upgrade") == (0 if is_healthy else 1), system.output
    assert ("Unschedulable" in system.output) == hangs, system.output
    after = template(namespace)
    assert (after | {"at": {}}, bool(after["at"])) == (before, step is ROLLOUT and not hangs)
    system.assert_nothing_left()
    assert is_real_rollout_healthy(namespace) == is_healthy


@pytest.mark.sample(1)
@pytest.mark.parametrize("form", ["recover", "converge"])
def test_a_recovery_objective_limits_the_outage_inside_a_rollout(namespace, form):
    """The old pods stop serving long before the new ones start, and those are ready within the limit."""
    hook = {"preStop": {"exec": {"command": ["sh", "-c", "killall httpd; sleep 27"]}}}
    system = start_system(
        namespace, ROLLOUT, replicas=1, strategy="Recreate", objective={form: "up", "within": "14s"}, lifecycle=hook
    )
    assert system.run("run", "--allow-upgrade") == 1, system.output
    assert "during rollout" in system.output


def test_a_replaced_pod_cannot_meet_an_objective(namespace):
    """Without a readiness probe, the Service moves to the new pod at once. Only a direct probe still reaches the old one."""
    script = "trap 'sleep 20; exit' TERM; sleep 8; echo > /tmp/index.html; httpd -p 8000 -h /tmp; sleep 9999 & wait"
    main = container(
        image=namespace.cluster.add_image("localhost/versioned:1", files={"/version": "1"}), command=["sh", "-c", script]
    )
    served = {"probe": {"http": {"url": URL}, "every": "500ms", "timeout": "1s", "need": "any"}}
    system = EchoSystem(namespace, workload(main, kind="Deployment", replicas=1)).describe(
        ROLLOUT, scenario={"objectives": [{"always": "up", "tolerate": "2s"}]}, file={"indicators": {"up": served}}
    )
    assert system.run("run", "--allow-upgrade") == 2, system.output
    assert "without the replaced pods" in system.output


def test_a_rollout_needs_permission_and_room_in_the_blast_radius(namespace):
    """``plan`` shows the strategy for the number of replicas in the cluster, which the file does not give."""
    system = start_system(
        namespace, ROLLOUT, replicas=2, strategy="Recreate", blast=1, keys={"members": {"deployment": "echo"}}
    )
    assert (system.run("run"), "--allow-upgrade" in system.output) == (2, True)
    for words in (["plan"], ["run", "--allow-upgrade"]):
        assert system.run(*words) == 2
        assert "blast_radius: {members: 2}" in system.output
    assert template(namespace)["at"] == {}


@pytest.mark.sample(1)
@pytest.mark.parametrize(("step", "code"), [(ROLLOUT, 0), (UPGRADE, 3)], ids=["rollout", "upgrade"])
def test_the_watchdog_restores_the_template(namespace, step, code):
    """The runner dies during the rollout. Only the owner can vouch for the data that a new version has seen."""
    system = start_system(namespace, step, keys={"members": {"deployment": "echo"}})
    before, run = template(namespace), system.start("run", "--allow-upgrade", "--out=out")
    system.wait_for_event("fault.intended")
    time.sleep(2)  # the first new pod has been created, and is not ready yet
    os.kill(read_events(system.folder / "out/runs/trial/001").started.pid, signal.SIGKILL)
    run.wait()
    assert system.run("recover", "echo", "--wait=3m") == code, system.output
    assert template(namespace) == before
    namespace.wait_ready("deployment/echo")
