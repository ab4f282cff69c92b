"""The upgrade fault on a real cluster, with only the rights that ``env rbac`` prints."""

import contextlib
import json
import os
import signal

import pytest

from meshkit_chaos.run.rollback.after_crash import read_events
from meshkit_chaos.verdict.journal.events import WatchdogStarted
from tests.support.environments.cluster.echo_system import EchoSystem, container, workload

SCRIPT = (
    "V=$(cat /version); if [ $V = once ] && grep -q once /data/starts; then echo fatal: migrated twice; exit 1; fi; "
    "if [ $V = broken ] || { grep -q one-way /data/starts && [ $V != one-way ]; }; then "
    "echo fatal: unreadable data; exit 1; fi; echo $V >> /data/starts; echo > /tmp/index.html; "
    "trap exit TERM; httpd -p 8000 -h /tmp; touch /tmp/ready; sleep 12 & wait; "
    "case $V in turns-unready) rm /tmp/ready;; dies-later) echo fatal: late crash; exit 1;; esac; sleep 9999 & wait"
)
PROBE = {"httpGet": {"port": 8000, "path": "/ready"}, "periodSeconds": 1, "timeoutSeconds": 5}
ALL = {"fault": "upgrade", "target": {"share": "100%"}}
ONE = {"fault": "upgrade", "target": {"count": 1}}
BACK = ALL | {"with": {"to": "old"}}
QUICK = {"scenario": {"rollback": {"within": "15s"}}, "ready": {"tcp": {"address": "${member.host}:8000"}, "within": "20s"}}


def image(namespace, version: str) -> str:
    return namespace.cluster.add_image(f"localhost/versioned:{version}", files={"/version": version})


def start_system(namespace, kind: str = "StatefulSet", *, replicas: int = 1, ordered: bool = False, **pod) -> EchoSystem:
    """Start members of version 1, which append their version to one file at each start."""
    data = {"name": "data", "hostPath": {"path": str(namespace.kubeconfig.parent / "data"), "type": "DirectoryOrCreate"}}
    main = container(image=image(namespace, "1"), command=["sh", "-c", SCRIPT], readinessProbe=PROBE)
    manifest = workload(main, kind=kind, replicas=replicas, volumes=[data], **pod)
    manifest["spec"] |= {"podManagementPolicy": "OrderedReady"} if ordered else {}
    return EchoSystem(namespace, manifest)


def starts(system: EchoSystem) -> list[str]:
    return (system.folder / "data/starts").read_text().split()


def workloads(namespace) -> list:
    found = namespace.get("statefulsets,deployments,replicasets")["items"]
    return [(one["metadata"]["name"], one["metadata"].get("annotations"), one["spec"]) for one in found]


@pytest.mark.sample(1)
@pytest.mark.parametrize("kind", ["StatefulSet", "Deployment"])
def test_pods_are_replaced_one_at_a_time_and_the_workload_is_restored(namespace, kind):
    """The cluster stays mixed during the wait, and no rollout follows the run."""
    system = start_system(namespace, kind, replicas=2).describe(
        ONE, {"wait": "2s"}, BACK, ALL, upgrade={"to": {"image": image(namespace, "2")}}
    )
    before = workloads(namespace)
    assert system.run("run") == 2
    assert "--allow-upgrade" in system.output
    assert system.run("run", "--allow-upgrade", "--out=out") == 0, system.output
    assert workloads(namespace) == before
    system.assert_nothing_left()
    assert starts(system) == [*"11", "2", "1", *"22", *"11"]
    (run,) = json.loads((system.folder / "out/verdict.json").read_bytes())["runs"]
    old = namespace.get("pods")["items"][0]["status"]["containerStatuses"][0]["imageID"].rpartition(":")[2]
    assert set(run["upgraded_from"].values()) == {old}
    assert len(set(run["binaries"].values()) - {old, ""}) == 1


def test_a_run_deploys_the_old_version_from_its_manifests(namespace):
    """The manifests have the new version."""
    system = start_system(namespace)
    (system.folder / "echo.json").write_text(json.dumps(system.manifests[0]))
    system.describe(
        ALL, namespace=None, deploy={"manifests": ["echo.json"]}, upgrade={"from": {"image": image(namespace, "0")}}
    )
    assert system.run("run") == 0, system.output
    assert starts(system)[:3] == [*"101"]  # the first start is that of the test's own deployment


@pytest.mark.sample("the migration failed")
@pytest.mark.parametrize("error", ["unreadable data", "the migration failed"])
def test_a_new_version_that_cannot_start_fails_and_is_removed(namespace, error):
    """The output quotes the error of the member's container or of its init container, and blames the new build."""
    script = "grep -q 1 /version || { echo fatal: the migration failed; exit 1; }"
    migration = container("migrate", image=image(namespace, "1"), command=["sh", "-c", script])
    system = start_system(namespace, initContainers=[migration] * ("migration" in error))
    system.describe(ALL, upgrade={"to": {"image": image(namespace, "broken")}}, **QUICK)
    before = workloads(namespace)
    assert system.run("run", "--allow-upgrade", "--out=out") == 1, system.output
    assert f"fatal: {error}" in system.output
    (run,) = json.loads((system.folder / "out/verdict.json").read_bytes())["runs"]
    assert len(set(run["binaries"].values()) - {*run["upgraded_from"].values(), ""}) == 1
    assert workloads(namespace) == before
    system.assert_nothing_left()


@pytest.mark.sample(1)
@pytest.mark.parametrize("steps", [[ALL, BACK], [ALL]])
def test_an_irreversible_upgrade_blocks_runs_until_it_is_accepted(namespace, steps):
    """Restoring the template would start a rollout of a version that cannot start."""
    new = image(namespace, "one-way")
    system = start_system(namespace).describe(*steps, upgrade={"to": {"image": new}}, **QUICK)
    assert system.run("run", "--allow-upgrade") == 3, system.output
    assert "the first version could not be restored" in system.output
    assert system.run("run", "--allow-upgrade", "--wait=2m", MESHKIT_CHAOS_STATE=str(system.folder / "elsewhere")) == 2
    assert "in the middle of an upgrade" in system.output
    (system.folder / "alias.yaml").write_text("{version: 1, extends: echo.yaml, name: alias}")
    assert (system.run("run", "--env=alias.yaml", "--allow-upgrade"), "shares its members" in system.output) == (3, True)
    assert system.run("recover", "echo.yaml", "--accept", "--wait=2m") == 0, system.output
    spec = namespace.get("statefulset", "echo")["spec"]
    assert (spec["updateStrategy"]["type"], spec["template"]["spec"]["containers"][0]["image"]) == ("RollingUpdate", new)
    namespace.wait_ready("statefulset/echo")


@pytest.mark.sample("Deployment")
@pytest.mark.parametrize("kind", ["StatefulSet", "Deployment"])
def test_another_machine_restores_the_first_version(namespace, kind):
    """The runner and its watchdog are killed while the cluster is mixed."""
    system = start_system(namespace, kind, replicas=2).describe(
        ONE, {"wait": "1m"}, upgrade={"to": {"image": image(namespace, "2")}}
    )
    before, run = workloads(namespace), system.start("run", "--allow-upgrade", "--out=out")
    system.wait_for_event("revert.done")
    record = read_events(system.folder / "out/runs/trial/001")
    os.kill(record.started.pid, signal.SIGSTOP)
    os.kill(record.first(WatchdogStarted)[1].pid, signal.SIGKILL)
    run.kill()
    with contextlib.suppress(ProcessLookupError):
        os.kill(record.started.pid, signal.SIGKILL)
    run.wait()
    system.expire_lease()
    assert system.run("recover", "echo.yaml", "--accept", "--wait=2m") != 0
    assert "runs both versions" in system.output
    elsewhere = str(system.folder / "elsewhere")
    for words, code in (([], 3), ([], 3), (["--accept"], 0)):  # only the owner can vouch for the data
        assert system.run("recover", "echo.yaml", "--wait=2m", *words, MESHKIT_CHAOS_STATE=elsewhere) == code, system.output
    assert (starts(system), workloads(namespace)) == ([*"11", "2", "1"], before)
    system.assert_nothing_left()


@pytest.mark.sample(1)
@pytest.mark.parametrize(("new", "reason"), [("turns-unready", "no longer ready"), ("dies-later", "late crash")])
def test_a_rollback_does_not_hide_a_canary_that_broke_later(namespace, new, reason):
    """The first version fails only the pod's readiness probe. The second is restarted by the kubelet."""
    system = start_system(namespace).describe(
        ONE, {"wait": "18s"}, BACK, upgrade={"to": {"image": image(namespace, new)}}, **QUICK
    )
    assert (system.run("run", "--allow-upgrade"), reason in system.output) == (1, True), system.output
    system.assert_nothing_left()


@pytest.mark.sample(1)
@pytest.mark.parametrize("then", [[BACK], []])
def test_a_blocked_rollback_keeps_the_old_version_selected(namespace, then):
    """An earlier pod breaks beside the canary. Deleting that pod must not spread the new version."""
    canary = {"fault": "upgrade", "target": {"names": ["echo-1"]}}
    system = start_system(namespace, replicas=2, ordered=True)
    system.describe(canary, {"wait": "8s"}, *then, upgrade={"to": {"image": image(namespace, "2")}}, **QUICK)
    before, run = workloads(namespace), system.start("run", "--allow-upgrade", "--out=out")
    system.wait_for_event("revert.done")
    namespace.kubectl("exec", "echo-0", "--", "sh", "-c", "rm /tmp/ready")
    assert run.wait() == 3
    assert "the earlier ones (echo-0)" in (system.folder / "out/verdict.json").read_text()
    namespace.kubectl("delete", "pod", "echo-0")
    assert (system.run("recover", "echo.yaml", "--wait=3m"), "no run checked it" in system.output) == (3, True), system.output
    assert system.run("recover", "echo.yaml", "--accept", "--wait=3m") == 0, system.output
    assert (starts(system).count("2"), workloads(namespace)) == (1, before)


def test_a_crash_loop_fails_even_if_the_revert_ends_before_the_readiness_limit(namespace):
    """The new version starts only once."""
    target = {"target": {"names": ["echo-0"]}}
    system = start_system(namespace).describe(
        ONE | target,
        {"fault": "kill", "hold": "2s"} | target,
        upgrade={"to": {"image": image(namespace, "once")}},
        scenario=QUICK["scenario"],
    )
    assert (system.run("run", "--allow-upgrade"), "migrated twice" in system.output) == (1, True), system.output
    system.assert_nothing_left()
