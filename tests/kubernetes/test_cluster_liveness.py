"""The kubelet treats a paused member as it treats one that hangs."""

import os
import signal
from pathlib import Path

import pytest

from tests.support.environments.cluster.echo_system import RESTRICTED, EchoSystem, container, step, workload

TIMING = {"periodSeconds": 1, "timeoutSeconds": 3, "failureThreshold": 2, "initialDelaySeconds": 3}
HTTP_PROBE = {"httpGet": {"port": 8000}} | TIMING
REQUEST = "import socket; s = socket.socket(); s.connect(('127.0.0.1', 8000)); s.send(b'GET / '); s.recv(999)"
SLOW_PROBE = {"exec": {"command": ["sh", "-c", 'sleep 1.5; exec python3 -S -c "$0"', REQUEST]}} | TIMING
WRAPPED = ["sh", "-c", '"$@" & wait', "wrapper", *container()["command"]]
HEALS = {"objectives": [{"converge": "up", "within": "22s"}]}


def restarts(namespace) -> int:
    return namespace.get("pods")["items"][0]["status"]["containerStatuses"][0]["restartCount"]


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("fields", "shared", "code"),
    [
        ({"livenessProbe": HTTP_PROBE}, False, 0),
        ({"livenessProbe": SLOW_PROBE}, False, 0),
        ({"livenessProbe": HTTP_PROBE, "command": WRAPPED}, True, 0),
        ({"livenessProbe": SLOW_PROBE, "command": WRAPPED, "securityContext": RESTRICTED}, True, 0),
        ({"livenessProbe": {"exec": {"command": ["sleep", "1"]}} | TIMING}, False, 1),
    ],
)
def test_a_liveness_probe_heals_a_pause_only_if_it_checks_the_member(namespace, fields, shared, code):
    """That holds for a probe that is running at the time of the injection, and for a member behind a shell."""
    members = workload(container(**fields), replicas=1, shareProcessNamespace=shared, terminationGracePeriodSeconds=2)
    system = EchoSystem(namespace, members, level="restricted" if "securityContext" in fields else "")
    assert system.describe(step("pause", "28s") | {"may_exit": ["target"]}, scenario=HEALS).run("run") == code, system.output
    assert restarts(namespace) == 1 - code
    assert "add `may_exit" not in system.output
    system.assert_nothing_left()


def test_a_pause_that_ends_without_an_exit_does_not_pass(namespace):
    """The helper is killed, so the member resumes before its liveness probe reacts."""
    system = EchoSystem(namespace, workload(container(livenessProbe=HTTP_PROBE | {"failureThreshold": 99}), replicas=1))
    run = system.describe(step("pause", "6s")).start("run", "--out=out")
    system.wait_for_event("effect.observed")
    status = Path(f"/proc/{namespace.container_cgroup('echo-0').pids()[0]}/status").read_text()
    tracer = int(status.partition("TracerPid:")[2].split()[0])
    assert tracer > 1
    os.kill(tracer, signal.SIGKILL)
    assert run.wait() == 2, system.output
    assert "ended" in system.output
