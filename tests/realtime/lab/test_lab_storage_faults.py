"""``power-loss`` and ``corrupt-file`` on real Redis and etcd, through the command line."""

import json
import os
import shutil
import signal
import subprocess

import pytest
import yaml

from meshkit_chaos.environments.kinds.process.disk import disks_unavailable_reason, mounted_below
from tests.support.lab.lab_runs import wait_for

pytestmark = [
    pytest.mark.timeout(900),
    pytest.mark.skipif(bool(disks_unavailable_reason()) or not shutil.which("redis-server"), reason="needs root and Redis"),
]

NIGHTLY = pytest.mark.nightly
REDIS = r"""
version: 1
name: redis
kind: process
disk: 32mb
vars: {sync: always}
members: [redis]
ports: [main]
files:
  redis.conf: |
    bind ${member.host}
    port ${member.port.main}
    appendonly yes
    appendfsync ${var.sync}
command: [redis-server, redis.conf]
ready: {tcp: {address: "${member.host}:${member.port.main}", send: "PING\r\n", expect: PONG}}
"""
SCENARIOS = r"""
version: 1
environment: redis.yaml
indicators:
  up: {probe: {tcp: {address: &address "${member.host}:${member.port.main}", send: "PING\r\n", expect: PONG}}}
workloads:
  numbers:
    model: set
    every: 10ms
    operations:
      add:
        tcp: {address: *address, send: "SADD ${key} ${value}\r\n", expect: ":1", until: "\r\n"}
      read:
        tcp: {address: *address, send: "SMEMBERS ${key}\r\nPING\r\n", expect: "*", until: "+PONG\r\n"}
        value: {pattern: '(?m)^([0-9]+)\r$'}
scenarios:
  - id: it
    title: No write is lost
    steady_state: {for: 1500ms, indicators: [up]}
    rollback: {within: 4s}
    objectives: [{consistent: numbers}]
    steps: [%s]
"""


@pytest.fixture(autouse=True)
def no_disk_is_left(sandbox):
    yield
    sandbox.gone(what="leftovers")
    assert mounted_below(sandbox.temporary) == ()
    wait_for(
        lambda: bytes(sandbox.temporary) not in subprocess.check_output(["losetup", "-l"]), within=10, what="no loop device"
    )


def write_redis(sandbox, fault, environment=REDIS, **parameters):
    step = {"fault": fault, "target": {"names": ["redis"]}, "hold": "500ms", "with": parameters}
    (sandbox.folder / "redis.yaml").write_text(environment)
    (sandbox.folder / "chaos-scenarios.yaml").write_text(SCENARIOS % json.dumps(step))


def run(sandbox, *words):
    """Run the scenario, and return its verdict and its findings by id."""
    out = sandbox.folder / f"out-{sandbox.number}"
    code, stdout, stderr = sandbox.command("run", "--file", "chaos-scenarios.yaml", "--out", str(out), *words, within=200)
    assert code < 3, stdout + stderr
    (result,) = json.loads((out / "verdict.json").read_text())["runs"]
    return result["verdict"], {one["id"]: one for one in result["findings"]}


@pytest.mark.parametrize(
    ("fault", "sync", "runs", "losing"),
    [
        ("power-loss", "no", 1, {1}),
        ("power-loss", "always", 1, {0}),
        pytest.param("power-loss", "everysec", 10, {9, 10}, marks=NIGHTLY),
        pytest.param("power-loss", "always", 10, {0}, marks=NIGHTLY),
        # While an fsync is slow, Redis postpones its writes, so this case needs an idle machine.
        pytest.param("kill", "everysec", 10, {0}, marks=[NIGHTLY, pytest.mark.punctual]),
    ],
)
def test_redis_loses_only_unsynced_writes_and_only_without_power(sandbox, fault, sync, runs, losing):
    """A run fails with lost writes, or else passes. The deployed configuration file survives."""
    write_redis(sandbox, fault)
    losses = []
    for _ in range(runs):
        verdict, findings = run(sandbox, "--var", f"sync={sync}")
        losses.append(findings["consistent-numbers"]["history"]["anomalies"].get("lost", 0))
        assert verdict == ("fail" if losses[-1] else "pass"), [one["sentence"] for one in findings.values()]
    assert sum(map(bool, losses)) in losing, losses


@pytest.mark.sample("true-1-fail")
@pytest.mark.parametrize(("no_fsync", "times", "expected"), [("false", 5, "pass"), ("true", 1, "fail")])
def test_etcd_loses_nothing_when_all_members_lose_power(sandbox, no_fsync, times, expected):
    """Three members keep every acknowledged write. Without fsync, the pack's workload shows the loss."""
    assert sandbox.command("init", "pack", "--mesh", "etcd")[0] == 0
    with (sandbox.folder / "pack/etcd.yaml").open("a") as environment:
        environment.write(f"disk: 256mb\nenv: {{ETCD_UNSAFE_NO_FSYNC: '{no_fsync}'}}\n")
    file = yaml.safe_load((sandbox.folder / "pack/chaos-scenarios-data.yaml").read_text())
    del file["workloads"]["register"]
    outage = {"fault": "power-loss", "target": {"share": "100%"}, "hold": "500ms"}
    steps = [{"repeat": times, "steps": [outage, {"until": "all-healthy", "timeout": "20s"}, {"wait": "1s"}]}]
    scenario = {"id": "it", "title": "No power", "blast_radius": {"members": 3}, "objectives": [{"consistent": "numbers"}]}
    file |= {"environment": "pack/etcd.yaml", "scenarios": [scenario | {"steps": steps}]}
    (sandbox.folder / "chaos-scenarios.yaml").write_text(yaml.safe_dump(file))
    verdict, findings = run(sandbox)
    assert verdict == findings["consistent-numbers"]["verdict"] == expected, [one["sentence"] for one in findings.values()]


def test_a_member_that_does_not_use_its_disk_cannot_pass(sandbox):
    """The power loss would be a plain kill."""
    write_redis(sandbox, "power-loss", REDIS.replace("redis.conf]", "redis.conf, --dir, ..]"))
    verdict, findings = run(sandbox)
    assert verdict in {"inconclusive", "invalid"}
    assert "no file" in findings["fault-bit-fault-1"]["sentence"]


@pytest.mark.parametrize(
    ("path", "damage", "verdict", "finding", "text"),
    [
        ("*.wal", "delete", "invalid", "fault-bit-fault-1", "redis.conf"),
        pytest.param("**/*.incr.aof", "truncate", "fail", "fault-bit-fault-1", "1.incr.aof", marks=NIGHTLY),
        pytest.param("**/*.incr.aof", "delete", "fail", "start-failed-redis", "No such file", marks=NIGHTLY),
    ],
)
def test_a_damaged_file_is_reported(sandbox, path, damage, verdict, finding, text):
    """The findings name the file or quote the member's error. Without a matching file, the run is invalid."""
    write_redis(sandbox, "corrupt-file", REDIS.replace("disk: 32mb", ""), path=path, damage=damage)
    found, findings = run(sandbox, "--seed", "1", "--retries=0")
    assert found == verdict
    assert text in findings[finding]["sentence"]
    assert "Ready to accept connections" not in findings[finding]["sentence"]  # the previous process printed that


@pytest.mark.sample("fault.injected")
@pytest.mark.parametrize(
    "event", ["deploy.intended", "fault.intended", "fault.injected", "revert.intended", "teardown.intended"]
)
def test_the_watchdog_removes_the_disk_of_a_killed_runner(sandbox, event):
    """``no_disk_is_left`` checks that no process, mount or loop device is left."""
    write_redis(sandbox, "power-loss")
    started, journal = sandbox.run("it"), sandbox.folder / "out/runs/it/001/journal.jsonl"
    wait_for(lambda: journal.exists() and event in journal.read_text(), within=60, what=started.said)
    os.killpg(started.process.pid, signal.SIGKILL)
    started.ended(within=60)


@pytest.mark.parametrize(
    ("fault", "parameters"), [("corrupt-file", {"path": "*"}), pytest.param("power-loss", {}, marks=NIGHTLY)]
)
def test_a_persistent_environment_is_rejected(sandbox, fault, parameters):
    """Both ``plan`` and ``run`` give the reason."""
    write_redis(sandbox, fault, **parameters)
    assert sandbox.command("env", "up", "redis.yaml")[0] == 0
    results = [sandbox.command(command, "--env", "redis") for command in ("plan", "run")]
    assert sandbox.command("env", "down", "redis")[0] == 0
    for code, stdout, stderr in results:
        assert (code, "destroy" in stdout + stderr) == (2, True)


def test_lint_and_doctor_state_the_requirements(sandbox):
    """``lint`` names the missing key, and ``doctor`` lists both faults."""
    write_redis(sandbox, "power-loss", REDIS.replace("disk: 32mb", ""))
    assert "disk: 256mb" in "".join(sandbox.command("lint", "chaos-scenarios.yaml")[1:])
    write_redis(sandbox, "power-loss", REDIS.replace("32mb", "4mb"))
    assert "disk: 16mb" in "".join(sandbox.command("lint", "chaos-scenarios.yaml")[1:])
    report = sandbox.command("doctor")[1]
    assert all(fault in report for fault in ("power-loss", "corrupt-file"))


@pytest.mark.sample(1)
@pytest.mark.parametrize("words", [("power-loss",), ("corrupt-file", "--with", "path=**/*.wal")], ids=str)
def test_new_writes_a_scenario_whose_tests_pass(sandbox, words):
    """Both faults work in the simulation that ``new`` and ``test`` use."""
    assert sandbox.command("init", ".", "--mesh", "etcd")[0] == 0
    with (sandbox.folder / "etcd.yaml").open("a") as environment:
        environment.write("disk: 256mb\n")
    assert sandbox.command("new", "it", "--target", "role=leader", "--slo", "one-leader within 5s", "--fault", *words)[0] == 0
    file = sandbox.folder / "chaos-scenarios.test.yaml"
    content = yaml.safe_load(file.read_text())
    file.write_text(json.dumps(content | {"tests": [test for test in content["tests"] if test["scenario"] == "it"]}))
    assert sandbox.command("test", file.name)[0] == 0


def test_a_member_of_another_user_keeps_its_data_in_an_isolated_network(sandbox):
    """The remounted disk has the same owner, and is visible from the member's namespace."""
    environment = REDIS.replace("appendonly yes", "appendonly yes\n    protected-mode no") + "user: nobody\nnetwork: isolated\n"
    write_redis(sandbox, "power-loss", environment)
    verdict, findings = run(sandbox)
    assert verdict == "pass", [one["sentence"] for one in findings.values()]
