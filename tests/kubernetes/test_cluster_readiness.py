"""A pod's Ready status lags behind its probe in both directions."""

import signal

import pytest

from tests.support.environments.cluster.echo_system import EchoSystem, container, send, step, workload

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
        for pid in (run.pid, system.journal_pid("run.started"), system.journal_pid("watchdog.started")):
            send(pid, signum)
    run.wait()
    assert system.run("recover", "out", "--wait=1m") == 0, system.output
    assert namespace.get("pods")["items"][0]["status"]["containerStatuses"][0]["ready"]
