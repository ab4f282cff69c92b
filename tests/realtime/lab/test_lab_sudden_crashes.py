"""A crash comes without warning: requests flow until it happens, and no process can react to the death of another."""

import json
import re
import subprocess
import sys
import time

import pytest

from meshkit_chaos.environments.kinds.process.disk import disks_unavailable_reason
from tests.support.paths import SUPPORT

pytestmark = pytest.mark.timeout(300)

NEEDS_DISKS = pytest.mark.skipif(bool(disks_unavailable_reason()), reason="needs root")
HERE = SUPPORT / "lab"
ADDRESS = "${member.host}:${member.port.main}"
PING = {"address": ADDRESS, "send": "ping\n", "expect": "ok"}
OPERATIONS = {
    "add": {"tcp": {"address": ADDRESS, "send": "add ${key} ${value}\n", "expect": "ok", "until": "\n"}},
    "read": {
        "tcp": {"address": ADDRESS, "send": "read ${key}\n", "expect": "ok", "until": "\n"},
        "value": {"pattern": r"(\d+),"},
    },
}


def write_files(sandbox, mode, steps, *, count=1, objective=None, **keys):
    environment = {
        "version": 1,
        "name": "store",
        "kind": "process",
        "members": {"count": count, "name": "node-${index}"},
        "ports": ["main"],
        "joined": {"ports": {"item": "${member.port.main}"}},
        "env": {"MODE": mode, "TMPDIR": str(sandbox.folder)},
        "command": [sys.executable, "-IS", str(HERE / "sudden_store.py"), "${member.port.main}", "${joined.ports}"],
        "ready": {"tcp": PING, "within": "30s"},
    }
    scenario = {
        "id": "it",
        "title": "No write is lost",
        "steady_state": {"for": "1s", "within": "30s", "indicators": ["up"]},
        "blast_radius": {"members": count},
        "steps": steps,
        "objectives": [objective or {"consistent": "numbers"}],
    }
    file = {"version": 1, "environment": "store.yaml", "indicators": {"up": {"probe": {"tcp": PING}}}, "scenarios": [scenario]}
    file |= {} if objective else {"workloads": {"numbers": {"model": "set", "every": "20ms", "operations": OPERATIONS}}}
    (sandbox.folder / "store.yaml").write_text(json.dumps(environment | keys))
    (sandbox.folder / "chaos-scenarios.yaml").write_text(json.dumps(file))


def fault(kind, hold="300ms"):
    return {"fault": kind, "target": {"share": "100%"}} | ({"hold": hold} if hold else {})


def run(sandbox, *words):
    code, stdout, stderr = sandbox.command("run", "--out", "out", "--retries", "0", *words, within=200)
    assert code < 3, stdout + stderr
    (result,) = json.loads((sandbox.folder / "out/verdict.json").read_text())["runs"]
    return {one["id"]: one for one in result["findings"]}


@pytest.mark.sample(1)
@NEEDS_DISKS
@pytest.mark.parametrize(("mode", "count"), [("peer", 3), ("worker", 1)])
def test_nothing_can_sync_during_a_power_loss(sandbox, mode, count):
    """Every write is lost, although each process would sync as soon as it saw another one die."""
    write_files(sandbox, mode, [fault("power-loss")], count=count, disk="32mb")
    history = run(sandbox)["consistent-numbers"]["history"]
    assert history["anomalies"]["lost"] > 10


@NEEDS_DISKS
def test_a_power_loss_that_finds_no_change_tests_nothing(sandbox):
    """The member has only a pid file on its disk, from before it was ready."""
    write_files(sandbox, "elsewhere", [fault("power-loss")], disk="32mb")
    finding = run(sandbox)["consistent-numbers"]
    assert (finding["verdict"], "tested nothing" in finding["sentence"]) == ("inconclusive", True)


def test_the_rollback_of_a_slow_stop_leaves_a_new_process(sandbox):
    """The process that got SIGTERM would exit soon after the run, and leave the member down."""
    write_files(sandbox, "slow", [fault("stop")], objective={"recover": "up", "within": "10s"}, stop_within="1s")
    assert sandbox.command("env", "up", "store.yaml", "--name", "lab")[0] == 0
    assert "start-failed-node-1" not in run(sandbox, "--env", "lab")
    time.sleep(6)  # the old process would have exited by now
    assert re.search(r"node-1\W+up", sandbox.command("env", "status", "lab")[1])
    assert sandbox.command("env", "down", "lab")[0] == 0


@pytest.mark.sample(1)
@pytest.mark.parametrize("has_disk", [False, pytest.param(True, marks=NEEDS_DISKS)])
def test_no_call_blocks_the_requests_and_samples(sandbox, has_disk):
    """Scans of all processes, disk syncs and launches run in threads. See ``blocking_calls.py``."""
    steps = [fault("power-loss")] if has_disk else [*map(fault, ("kill", "pause", "stop")), fault("restart", hold="")]
    write_files(sandbox, "worker", steps, count=2, **({"disk": "32mb"} if has_disk else {}))
    report = sandbox.folder / "blocking.txt"
    report.touch()
    variables = {name: value for name, value in sandbox.variables().items() if name != "MESHKIT_CHAOS_MACHINE"}
    command = [sys.executable, "-P", HERE / "blocking_calls.py", report, "run", "--retries", "0"]
    subprocess.run(command, cwd=sandbox.folder, env=variables, capture_output=True, check=False)
    assert "settle" in report.with_suffix(".phases").read_text()
    assert sorted(set(report.read_text().splitlines())) == []
