"""Tests of a real member that is restarted by a revert or a fault, and becomes ready too late or never."""

import json
import sys

import pytest
import yaml

from meshkit_chaos.verdict.results import read_results
from tests.support.lab.lab_runs import wait_for

# The server exits if it cannot accept a connection.
SERVER = """import http.server, os, sys, time
if os.path.exists("started"):
    %s
open("started", "w").close()
http.server.ThreadingHTTPServer._handle_request_noblock = lambda self: self.process_request(*self.get_request())
http.server.ThreadingHTTPServer((sys.argv[1], int(sys.argv[2])), http.server.SimpleHTTPRequestHandler).serve_forever()
"""
KILL = {"fault": "kill", "hold": "1s"}
HTTP = {"http": {"url": "http://${member.host}:${member.port.http}/"}}


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("on_restart", "need", "limit", "verdict", "step"),
    [
        ("time.sleep(600)", "all", "1s", "fail", KILL),
        ("time.sleep(1); sys.exit(1)", "all", "1s", "fail", KILL),
        ("time.sleep(600)", "all", "30s", "fail", KILL),
        ("time.sleep(600)", "any", "1s", "fail", KILL),
        ("time.sleep(600)", "all", "1s", "fail", {"fault": "restart"}),
        ("time.sleep(2); sys.exit(1)", "all", "1s", "fail", {"fault": "restart"}),
        ("time.sleep(600)", "any", "1s", "fail", {"fault": "restart"}),
        ("time.sleep(600)", "all", "1s", "fail", {"parallel": [[KILL | {"target": {"names": [name]}}] for name in "ab"]}),
        ("time.sleep(9)", "all", "3s", "fail", KILL),
        ("time.sleep(9)", "all", "3s", "fail", {"fault": "stop", "hold": "1s"}),
        ("time.sleep(9)", "all", "3s", "fail", {"fault": "restart"}),
        ("time.sleep(9)", "all", "3s", "fail", {"fault": "descriptors", "hold": "2s"}),
        ("time.sleep(9)", "all", "15s", "pass", KILL),
        pytest.param("time.sleep(9)", "all", "15s", "inconclusive", {"fault": "restart"}, marks=pytest.mark.nightly),
        ("os.remove('started'); time.sleep(5); sys.exit(1)", "all", "3s", "fail", KILL),
    ],
    ids=[
        "hangs",
        "crashes",
        "limit-not-reached",
        "not-needed",
        "restart-hangs",
        "restart-crashes",
        "restart-not-needed",
        "two-hang",
        "slow",
        "slow-after-stop",
        "slow-restart",
        "slow-after-crash",
        "slow-within-limit",
        "ready-in-rollback",
        "crashes-once",
    ],
)
def test_a_member_that_is_not_ready_in_time_misses_its_limit(sandbox, tmp_path, on_restart, need, limit, verdict, step):
    """Otherwise a hang would be better than a slow start, because a retry replaces an inconclusive run."""
    (tmp_path / "server.py").write_text(SERVER % on_restart)
    check_verdict(sandbox, tmp_path, [], on_restart, need, limit, verdict, step)


@pytest.mark.sample("3-step5")
@pytest.mark.parametrize(
    ("crashes", "step"),
    [
        (999, {"fault": "kill", "hold": "2s"}),
        (999, {"fault": "restart"}),
        (999, {"fault": "kill", "hold": "2s", "target": {"names": ["a", "b"]}}),
        (999, {"fault": "restart", "target": {"names": ["a", "b"]}}),
        (999, {"fault": "rolling-restart", "target": {"names": ["a", "b"]}}),
        (3, {"fault": "kill", "hold": "2s"}),
    ],
)
def test_a_member_that_crashes_at_once_misses_its_limit(sandbox, tmp_path, crashes, step):
    """For ``crashes`` seconds, each new process exits before it can be observed."""
    (tmp_path / "server.py").write_text(SERVER % "pass")
    (tmp_path / "start.sh").write_text(
        f"if [ -e ran ]; then date +%s >> tries; [ $(($(date +%s) - $(head -1 tries))) -ge {crashes} ] || exit 1; fi\n"
        ': > ran; exec "$@"'
    )
    findings = check_verdict(sandbox, tmp_path, ["sh", str(tmp_path / "start.sh")], "", "all", "1s", "fail", step)
    assert "recover-serving" in [finding["id"] for finding in findings if finding["verdict"] == "fail"], findings


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("limit", "verdict", "step"), [("1s", "fail", KILL), ("1s", "fail", {"fault": "restart"}), ("30s", "inconclusive", KILL)]
)
def test_a_missed_limit_survives_a_killed_runner(sandbox, tmp_path, limit, verdict, step):
    """CI systems kill a cancelled job long before the wait for a hanging member ends."""
    (tmp_path / "server.py").write_text(SERVER % f"time.sleep(5); open({str(tmp_path / 'late')!r}, 'w'); time.sleep(600)")
    write_files(tmp_path, [], "time.sleep(9)", "all", limit, step)
    runner = sandbox.start("run", "--file=s.yaml", "--allow-commands", "--out=out")
    wait_for((tmp_path / "late").exists, within=120, what=runner.said)
    runner.strike()
    runner.ended()

    assert sandbox.command("recover", "out", "--allow-commands", "--wait=1m", within=120)[0] == 0
    (run,) = read_results(tmp_path / "out").verdict.runs
    assert run.verdict == verdict, run.findings


def write_files(tmp_path, launcher, on_restart, need, limit, step):
    """Write an environment of two members, and a scenario with one step and a ``recover`` objective."""
    command = [*launcher, sys.executable, "${environment.dir}/server.py", "${member.host}", "${member.port.http}"]
    environment = {"version": 1, "name": "lab", "kind": "process", "members": ["a", "b"], "ports": ["http"], "command": command}
    (tmp_path / "lab.yaml").write_text(yaml.safe_dump(environment | {"ready": HTTP | {"within": "8s"}}))
    scenario = {
        "id": "killed",
        "title": "Killed",
        "steady_state": {"for": "1s", "within": "20s", "indicators": ["serving"]},
        "steps": [{"target": {"names": ["a"]}} | step if "fault" in step else step],
        "blast_radius": {"members": 2},
        "objectives": [{"recover": "serving", "within": limit}],
        "rollback": {"within": "30s" if "sleep(9)" in on_restart or "remove" in on_restart else "4s"},
    }
    indicators = {"serving": {"probe": HTTP | {"need": need, "every": "500ms", "timeout": "2s"}}}
    file = {"version": 1, "environment": "lab.yaml", "indicators": indicators, "scenarios": [scenario]}
    (tmp_path / "s.yaml").write_text(yaml.safe_dump(file))


def check_verdict(sandbox, tmp_path, launcher, on_restart, need, limit, verdict, step):
    """Run that scenario, check its verdict, and return its findings."""
    write_files(tmp_path, launcher, on_restart, need, limit, step)
    _, _, stderr = sandbox.command("run", "--file", str(tmp_path / "s.yaml"), "--out", str(tmp_path / "out"), within=120)
    assert (tmp_path / "out/verdict.json").exists(), stderr
    (run,) = json.loads((tmp_path / "out/verdict.json").read_text())["runs"]
    assert (run["verdict"], bool(sandbox.left())) == (verdict, False), run["findings"]
    return run["findings"]
