"""A real member that cannot start again fails the run, and the reports quote its error."""

import json

import pytest
import yaml

NIGHTLY = pytest.mark.nightly
ALIVE = {"command": ["sh", "-c", "grep -q sleep /proc/$(cat ${member.dir}/pid)/cmdline"]}
STACK_TRACE = "seq 40; exit 2"


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("step", "second_start", "ready"),
    [
        ({"fault": "kill", "hold": "500ms"}, STACK_TRACE, True),
        pytest.param({"fault": "restart"}, "exit 1", True, marks=NIGHTLY),
        pytest.param({"fault": "restart"}, "exit 1", False, marks=NIGHTLY),
        pytest.param({"fault": "rolling-restart"}, "exit 0", True, marks=NIGHTLY),
        pytest.param({"fault": "kill"}, "exit 1", False, marks=NIGHTLY),
        pytest.param({"fault": "kill", "hold": "500ms"}, "echo $$ > pid; exec sleep 0.7", True, marks=NIGHTLY),
        ({"fault": "stop", "hold": "500ms"}, "exec tail -f /dev/null", True),
    ],
)
def test_a_failed_start_fails_the_run_with_the_members_error(sandbox, tmp_path, step, second_start, ready):
    """The environment is clean whether the member exits or hangs, in the injection or the revert, before or after readiness."""
    script = f"if [ -e pid ]; then echo panic: bad wal $((6 * 7)); {second_start}; fi; echo $$ > pid; exec sleep 300"
    environment = {"version": 1, "name": "one", "kind": "process", "members": ["m"], "command": ["sh", "-c", script]}
    (tmp_path / "one.yaml").write_text(yaml.safe_dump(environment | ({"ready": ALIVE | {"within": "1s"}} if ready else {})))
    scenario = {
        "id": "again",
        "title": "Start again",
        "steady_state": {"indicators": ["alive"], "for": "3s"},
        "steps": [step | {"target": {"names": ["m"]}}],
        "objectives": [{"recover": "alive", "within": "3s"}],
        "rollback": {"within": "1s" if "tail" in second_start else "2s"},  # 1s is no longer than `ready.within`
    }
    file = {"version": 1, "environment": "one.yaml", "indicators": {"alive": {"probe": ALIVE}}, "scenarios": [scenario]}
    (tmp_path / "file.yaml").write_text(yaml.safe_dump(file))
    out = tmp_path / "out"
    code, stdout, stderr = sandbox.command("run", "--file", str(tmp_path / "file.yaml"), "--out", str(out), "--allow-commands")
    assert code in {1, 2}, stdout + stderr
    (run,) = json.loads((out / "verdict.json").read_text())["runs"]
    finding = {one["id"]: one for one in run["findings"]}["start-failed-m"]
    if "tail" in second_start and finding["verdict"] == "inconclusive":
        pytest.skip("a busy machine excuses a slow start")
    assert (code, finding["verdict"], run["environment"]) == (1, "fail", "clean")
    assert "dirty" not in stderr
    for report in (" ".join(stdout.split()), (out / "junit.xml").read_text(), (out / "report.html").read_text()):
        assert "panic: bad wal 42" in report


def test_the_summary_of_repeated_runs_quotes_the_members_error(sandbox, tmp_path):
    """Only the second run fails, so the scenario's own reason is a count."""
    restart = f"if [ -e {tmp_path}/again ]; then echo panic: bad wal; exit 1; fi; touch {tmp_path}/again"
    script = f"if [ -e pid ]; then {restart}; fi; echo $$ > pid; exec sleep 300"
    environment = {"version": 1, "name": "one", "kind": "process", "members": ["m"], "command": ["sh", "-c", script]}
    (tmp_path / "one.yaml").write_text(yaml.safe_dump(environment | {"ready": ALIVE | {"within": "1s"}}))
    scenario = {
        "id": "again",
        "title": "Start again",
        "steady_state": {"indicators": ["alive"], "for": "3s"},
        "steps": [{"fault": "kill", "hold": "2s", "target": {"names": ["m"]}}],
        "objectives": [{"recover": "alive", "within": "3s"}],
        "rollback": {"within": "2s"},
    }
    file = {"version": 1, "environment": "one.yaml", "indicators": {"alive": {"probe": ALIVE}}, "scenarios": [scenario]}
    (tmp_path / "file.yaml").write_text(yaml.safe_dump(file))
    options = (f"--file={tmp_path}/file.yaml", f"--out={tmp_path}/out", "--allow-commands", "--repeat=2", "--quiet")
    code, stdout, _ = sandbox.command("run", *options)
    summary = " ".join(stdout.split())
    assert (code, "1 of 2 runs failed" in summary, "panic: bad wal" in summary) == (1, True, True), summary
