"""The unedited scenarios from ``init``, which observe a workload for minutes, pass only if the workload is sound."""

import json
import re
from pathlib import Path

import pytest

from tests.support.environments.cluster.cluster_access import Namespace
from tests.support.environments.cluster.echo_system import EchoSystem, container, service, workload
from tests.support.environments.cluster.pack_projects import init_as_viewer, least_privilege, run_cli

pytestmark = pytest.mark.timeout(1200, func_only=True)

WEB = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
        - name: web
          image: localhost/helper:1
          command: [python3, -m, http.server, -d, /tmp]
          readinessProbe: {httpGet: {port: 8000}}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80, targetPort: 8000}]}
"""


@pytest.mark.usefixtures("whole_cluster")  # a drain cordons a node
def test_starter_scenarios_pass(namespace: Namespace, tmp_path: Path) -> None:
    """A misspelt name gets a hint, and a healthy Deployment with Kubernetes' default timings passes all starter scenarios."""
    namespace.apply(WEB)
    assert "available: deployment/web" in run_cli(tmp_path, namespace.kubeconfig, "init", "--from=sts/wbe").stderr
    init_as_viewer(namespace, tmp_path, "--from=deploy/web", "-n", namespace.name, "--context=test")
    namespace.wait_ready("deployment/web")
    done = run_cli(tmp_path, least_privilege(namespace, tmp_path), "run", "--allow-upgrade", "--allow-cordon")
    assert done.returncode == 0, done.stdout + done.stderr
    assert all(name in done.stdout for name in ("service-survives-crash", "web-rollout", "web-drained"))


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
    system.init("--from=statefulset/echo")
    assert system.run("run", "service-survives-crash", KUBECONFIG=str(namespace.kubeconfig)) == code, system.output


@pytest.mark.sample(1)
@pytest.mark.usefixtures("whole_cluster")  # a drain cordons a node
@pytest.mark.parametrize(
    ("scenario", "is_sound"), [("echo-rollout", False), ("echo-rollout", True), ("echo-drained", True), ("echo-drained", False)]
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
    system.init("--from=deployment/echo")
    code = system.run("run", scenario, "--allow-upgrade", "--allow-cordon", KUBECONFIG=str(namespace.kubeconfig))
    assert code == (0 if is_sound else 1), system.output
    system.assert_nothing_left()


@pytest.mark.sample("5-10-True")
@pytest.mark.parametrize(("period_s", "threshold", "in_sidecar"), [(10, 6, False), (2, 25, False), (5, 10, True)])
def test_a_starter_scenario_outlasts_the_failure_threshold(namespace, period_s, threshold, in_sidecar):
    """The readiness probe begins to fail soon after the restart, but the pod stays Ready until after the limit."""
    script = "(mkdir /data/started || { sleep 14; : >/data/stuck; }) & exec python3 -m http.server 8000"
    check = {"exec": {"command": ["sh", "-c", "test ! -e /data/stuck"]}}
    probe = {"readinessProbe": check | {"periodSeconds": period_s, "failureThreshold": threshold}}
    main = container(command=["sh", "-c", script])
    containers = [main, container("side", command=["sleep", "999"]) | probe] if in_sidecar else [main | probe]
    system = EchoSystem(namespace, workload(*containers, replicas=1, terminationGracePeriodSeconds=1))
    namespace.wait_ready("statefulset/echo")
    system.init("--from=statefulset/echo")
    admin = {"KUBECONFIG": str(namespace.kubeconfig)}
    assert system.run("run", "--tag=smoke", "--out=out", **admin) == 3, system.output
    (verdict,) = (json.loads(one.read_text()) for one in system.folder.glob("out/runs/*/*/verdict.json"))
    assert "recover-all-ready" in [one["id"] for one in verdict["findings"] if one["verdict"] == "fail"]
    namespace.kubectl("delete", "pod", "echo-0")
    namespace.wait_ready("statefulset/echo")
    assert system.run("recover", "out", "--wait=3m", **admin) == 0, system.output


@pytest.mark.sample(1)
@pytest.mark.parametrize(("kind", "unready_s", "code"), [("StatefulSet", 20, 1), ("Deployment", 20, 1), ("StatefulSet", 1, 0)])
def test_a_starter_scenario_measures_an_exec_readiness_probe(namespace, kind, unready_s, code):
    """The member accepts connections long before its pod is Ready."""
    script = f"(sleep {unready_s}; : >/ready) & exec python3 -m http.server 8000"
    probe = {"exec": {"command": ["sh", "-c", "test -e /ready"]}, "periodSeconds": 1, "timeoutSeconds": 5}
    system = EchoSystem(namespace, workload(container(command=["sh", "-c", script], readinessProbe=probe), kind=kind))
    namespace.wait_ready(f"{kind.lower()}/echo")
    system.init(f"--from={kind.lower()}/echo")
    file = system.folder / "chaos-scenarios.yaml"
    file.write_text(re.sub(r"all-ready, within: \d+s", "all-ready, within: 12s", file.read_text()))
    assert system.run("run", "--tag=smoke", "--out=out", KUBECONFIG=str(namespace.kubeconfig)) == code, system.output
    (verdict,) = (json.loads(one.read_text()) for one in system.folder.glob("out/runs/*/*/verdict.json"))
    assert [one["id"] for one in verdict["findings"] if one["verdict"] == "fail"] == ["recover-all-ready"] * code
    system.assert_nothing_left()
