"""Tests that a Deployment's old and new pods are both measured while they overlap."""

import json

import pytest

from meshkit_chaos.verdict.journal.reader import read_record
from meshkit_chaos.verdict.series import series_of
from tests.support.environments.cluster.echo_system import URL, EchoSystem, container, step, workload
from tests.support.paths import SUPPORT

INDICATORS = {
    "up": {"promql": "min(ready)", "good": "== 1"},
    "errors": {"promql": "errors_total", "kind": "event"},
    "rate": {"promql": "sum(increase(errors_total[4s]))", "good": "== 0"},
    "leaders": {"promql": "sum(leads)", "good": "<= 1", "good_when_down": True},
    "claims": {
        "probe": {"http": {"url": f"{URL}leader"}, "every": "1s", "timeout": "2s"},
        "promql": 'sum(probe_success{probe="claims"})',
        "good": "<= 1",
        "good_when_down": True,
    },
}


@pytest.mark.sample(1)
@pytest.mark.parametrize("broken", ["yes", ""])
@pytest.mark.parametrize(("reach", "ready_after_s"), [("proxy", 0), ("port-forward", 0), ("proxy", 4)])
def test_both_pods_count(namespace, reach, ready_after_s, broken):
    """The old pod's errors and claim to lead are seen. That it is no longer ready is not a failure."""
    member = container(env=[{"name": "BROKEN", "value": broken}])
    member["command"][-1] = (SUPPORT / "environments/cluster/lingering_member.py").read_text()
    member["readinessProbe"] = {"httpGet": {"port": 8000}, "periodSeconds": 1, "initialDelaySeconds": ready_after_s}
    objectives = [{"stay": name, "during": "inject"} for name in INDICATORS]
    system = EchoSystem(namespace, workload(member, kind="Deployment", replicas=1)).describe(
        step("rolling-restart"),
        scenario={"objectives": objectives, "steady_state": {"for": "6s", "within": "1m", "indicators": list(INDICATORS)}},
        file={"indicators": INDICATORS},
        metrics={"url": f"{URL}metrics", "every": "1s"},
        reach=reach,
        stop_within="45s",
    )
    assert system.run("run", "--out", "out") == bool(broken), system.output
    findings = json.loads(next(system.folder.glob("out/runs/*/*/verdict.json")).read_text())["findings"]
    failed = {one["indicator"] for one in findings if one["verdict"] == "fail"}
    assert failed == (INDICATORS.keys() - {"up"} if broken else set()), system.output


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("delay", "init_delay", "verdict"), [("8", "0", "inconclusive"), ("0", "7", "inconclusive"), ("0", "0", "pass")]
)
def test_the_old_pod_does_not_recover_for_the_new_one(namespace, delay, init_delay, verdict):
    """The old pod serves until the new one is ready, so no indicator is ever bad."""
    member = container(env=[{"name": "START_DELAY", "value": delay}, {"name": "LINGER", "value": "28"}])
    member["command"][-1] = (SUPPORT / "environments/cluster/lingering_member.py").read_text()
    member["readinessProbe"] = {"httpGet": {"port": 8000}, "periodSeconds": 1}
    probe = {"http": {"url": URL}, "every": "1s", "timeout": "2s"}
    indicators = {need: {"probe": probe | {"need": need}} for need in ("all", "any")}
    indicators["up"] = {"promql": "min(up)", "good": "== 1"}
    init = [container("init", command=["sleep", init_delay])]
    system = EchoSystem(namespace, workload(member, kind="Deployment", replicas=1, initContainers=init)).describe(
        step("rolling-restart"),
        scenario={
            "objectives": [{"recover": name, "within": "6s", "disturbance": "optional"} for name in indicators],
            "steady_state": {"for": "4s", "within": "1m", "indicators": list(indicators)},
        },
        file={"indicators": indicators},
        metrics={"url": f"{URL}metrics", "every": "1s"},
        stop_within="45s",
        reach=None,
    )
    system.run("run", "--out", "out")
    findings = json.loads(next(system.folder.glob("out/runs/*/*/verdict.json")).read_text())["findings"]
    assert [one["verdict"] for one in findings if one["id"].startswith("recover")] == [verdict] * 3, system.output
    assert ("terminating pod" in system.output) == (verdict != "pass")


@pytest.mark.usefixtures("whole_cluster")  # a drain cordons a node
def test_counters_are_followed_when_several_pods_are_replaced_together(namespace):
    """Each pod counts three errors at its start. No handover may count them again, or lose them."""
    member = container()
    member["command"][-1] = (SUPPORT / "environments/cluster/lingering_member.py").read_text().replace("{errors}", "3")
    member["readinessProbe"] = {"httpGet": {"port": 8000}, "periodSeconds": 1, "initialDelaySeconds": 5}
    system = EchoSystem(namespace, workload(member, kind="Deployment")).describe(
        step("drain-node") | {"target": {"count": 2}},
        scenario={
            "blast_radius": {"members": 2},
            "objectives": [{"stay": "errors", "during": "inject"}],
            "steady_state": {"for": "4s", "within": "1m", "indicators": ["up"]},
        },
        file={"indicators": {name: INDICATORS[name] for name in ("up", "errors")}},
        metrics={"url": f"{URL}metrics", "every": "1s"},
        stop_within="45s",
    )
    assert system.run("run", "--out", "out", "--allow-cordon") == 1, system.output
    record = read_record(next(system.folder.glob("out/runs/*/*")))
    errors = next(one for one in system.plan.scenario.indicators if one.name == "errors")
    assert sum(point.value for point in series_of(record, errors) if point.state == "bad") == 6


@pytest.mark.sample(1)
@pytest.mark.parametrize(("where", "once"), [("main", False), ("containers", False), ("initContainers", False), ("main", True)])
def test_a_crash_loop_that_begins_during_the_injection_is_dirty(namespace, where, once):
    """A container of the new pod first crashes while the old pod is terminating, and is up when the run verifies it."""
    script = (
        f'if [ "$CRASH" ] && mkdir {"" if once else "-p"} /data/crashed; then timeout -s KILL 14 "$@"; exit 1; fi; exec "$@"'
    )
    crashing = {"command": ["sh", "-c", script, "-"], "envFrom": [{"configMapRef": {"name": "crash", "optional": True}}]}
    member = container(lifecycle={"preStop": {"sleep": {"seconds": 19}}})
    manifest = workload(member, kind="Deployment", replicas=1, terminationGracePeriodSeconds=20)
    pod = manifest["spec"]["template"]["spec"]
    if where == "main":
        member |= crashing | {"args": member["command"]}
    else:
        policy = {"restartPolicy": "Always"} if where == "initContainers" else {}
        pod[where] = [*pod.get(where, ()), container("side", **crashing, **policy, args=["sleep", "999"])]
    objective = {"stay": "up", "during": "inject", "allowed": "90%"}
    system = EchoSystem(namespace, manifest).describe(
        step("rolling-restart"), scenario={"objectives": [objective]}, stop_within="45s"
    )
    namespace.kubectl("create", "configmap", "crash", "--from-literal=CRASH=yes")
    assert (system.run("run") == 3, "keeps crashing" in system.output) == (not once, not once), system.output
    namespace.kubectl("delete", "configmap", "crash")
    namespace.kubectl("delete", "pod", "--all", "--grace-period=1")
    namespace.wait_ready("deployment/echo")
    assert system.run("recover", "echo.yaml", "--wait=3m") == 0, system.output
