"""Tests for the ``shrink`` command, on a simulated system with planted weaknesses, in virtual time."""

import json
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from meshkit_chaos.cli.app import run
from meshkit_chaos.run.scenario_tests.files import find_ram_disk
from meshkit_chaos.run.searches.shrink_attempts import TRIES, read_shrink_log
from meshkit_chaos.scenario.loading import load_environment, load_scenarios
from meshkit_chaos.verdict.results import read_results

MESH = """version: 1
name: planted
kind: simulated
members: {count: 3, name: "node-${index}"}
ports: [client]
simulated: {election: 500ms}
roles:
  leader:
    http:
      method: POST
      url: http://${member.host}:${member.port.client}/v3/maintenance/status
      body: "{}"
      path: leader
      equals_path: header.member_id
metrics: {url: "http://${member.host}:${member.port.client}/metrics"}
"""
SCENARIOS = """version: 1
environment: mesh.yaml
indicators: {one-leader: {promql: sum(etcd_server_is_leader), good: "== 1"}}
scenarios:
  - id: quorum
    title: There is a leader again within two seconds
    steady_state: {for: 1s, indicators: [one-leader]}
    blast_radius: {members: 2}
    steps:
      - {fault: restart, target: {not_role: leader, count: 1}}
      - {fault: kill, id: first-dies, target: {names: [node-3]}}
      - {wait: 1s}
      - {fault: kill, id: leader-dies, target: {role: leader}, hold: 6s}
      - {revert: first-dies}
      - {fault: pause, target: {not_role: leader, count: 1}, hold: 3s}
    objectives:
      - {converge: one-leader, within: 2s, after: leader-dies}
      - {stay: one-leader, during: baseline}
  - id: fine
    title: One restart harms nobody
    steady_state: {for: 1s, indicators: [one-leader]}
    steps: [{fault: restart, target: {not_role: leader, count: 1}}]
    objectives: [{stay: one-leader, during: inject}]
"""


@pytest.fixture
def failed(monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """The directory of a run that failed, because two of three members were dead and there was no leader.

    It is on a RAM disk if possible, because a search makes dozens of runs whose time is mostly disk I/O.
    """
    with tempfile.TemporaryDirectory(dir=find_ram_disk()) as place:
        monkeypatch.chdir(place)
        yield make_failed_run()
        monkeypatch.undo()


def make_failed_run() -> Path:
    Path("mesh.yaml").write_text(MESH, encoding="utf-8")
    Path("chaos-scenarios.yaml").write_text(SCENARIOS, encoding="utf-8")
    assert run(["run", "--out", "out", "--seed", "3"]) == 1
    return Path("out/runs/quorum/001")


def run_shrink(capsys: pytest.CaptureFixture[str], *words: str, code: int = 0) -> tuple[str, str]:
    capsys.readouterr()
    assert run(["shrink", *words]) == code
    captured = capsys.readouterr()
    return captured.out, captured.err


def test_shrink_keeps_only_steps_needed_for_failure(failed: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Both kills stay and the other faults are removed. The printed scenario passes lint and fails when run.

    Each attempt is a separate invocation that can be evaluated again, and the log records its purpose.
    """
    text, stderr = run_shrink(capsys, str(failed), "--out", "small", "--confirm", "4")
    described = load_environment(MESH.encode(), path="mesh.yaml").value
    loaded = load_scenarios(text.encode(), path="smallest.yaml", environment=described)
    assert (loaded.problems, loaded.value is not None) == ((), True)
    assert loaded.value is not None
    steps = loaded.value.scenarios[0].steps
    assert [step.id for step in steps] == ["first-dies", "leader-dies", "revert-5"]
    assert (
        "# 4 of 4 runs failed: 100 % (95 % confidence interval 40 % to 100 %); this counts only the confirmation runs." in text
    )
    assert "one that fails 16 % of the time is kept in 4 % of cases" in stderr
    written = Path("small/smallest.yaml").read_text(encoding="utf-8")
    assert "environment: ../mesh.yaml" in written
    assert run(["lint", "small/smallest.yaml"]) == 0
    assert run(["run", "--file", "small/smallest.yaml", "--out", "again", "--seed", "3"]) == 1

    summary = json.loads(run_shrink(capsys, str(failed), "--out", "small", "--confirm", "4", "--resume", "--format", "json")[0])
    started, ended = read_shrink_log(Path("small"))
    assert (started.scenario, started.objective, started.seed) == ("quorum", "converge-one-leader", 3)
    assert len(ended) == summary["runs_made"] == len(list(Path("small", TRIES).iterdir())), (
        "a search that is over makes no more"
    )
    assert [line.purpose for line in ended].count("confirm") == summary["runs"] == 4
    for line in ended:
        results = read_results(Path("small") / line.folder)
        assert results.verdict.verdict == line.verdict
        assert line.failed is (line.verdict == "fail")


def test_search_resumes_after_budget_is_used_up(failed: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """A search that stops early prints the best result and exits with code 2. Resuming makes only the missing runs."""
    text, stderr = run_shrink(capsys, str(failed), "--out", "small", "--runs", "7", "--confirm", "2", code=2)
    assert "the search stopped early: the budget of 7 runs is used up" in stderr
    assert "# The search stopped early" in text
    before = len(read_shrink_log(Path("small"))[1])
    whole, _ = run_shrink(capsys, str(failed), "--out", "small", "--confirm", "2", "--resume", "--format", "json")
    once, _ = run_shrink(capsys, str(failed), "--out", "other", "--confirm", "2", "--format", "json")
    assert json.loads(whole)["reductions"] == json.loads(once)["reductions"]
    assert json.loads(whole)["runs_made"] == json.loads(once)["runs_made"]
    assert before < len(read_shrink_log(Path("small"))[1]) <= json.loads(once)["runs_made"] + 2


def test_unreproducible_failure_exits_with_2(failed: Path, capsys: pytest.CaptureFixture[str], golden) -> None:
    """If the system was fixed, no scenario is printed and the exit code is 2."""
    Path("mesh.yaml").write_text(MESH.replace("count: 3", "count: 5"), encoding="utf-8")
    text, stderr = run_shrink(capsys, str(failed), "--out", "small", "--first", "4", code=2)
    assert text == ""
    assert stderr == golden


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("words", "said"),
    [
        (("out/runs/fine/001",), "the run in out/runs/fine/001 missed no objective: its verdict is pass"),
        (("out/runs/quorum/001", "--objective", "stay-one-leader"), "'stay-one-leader'"),
        (("out/runs/quorum/001", "--out", "out"), "out is not an empty directory"),
        (("out/runs/quorum/001", "--env", "nowhere"), "nowhere' not found"),
        (("nowhere",), "nowhere"),
    ],
)
def test_unshrinkable_input_is_rejected(failed: Path, words: tuple[str, ...], said: str, capsys) -> None:
    """A passing run, a wrong objective or a non-empty output directory is rejected before any run."""
    code = run(["shrink", "--out", "small", *words])
    assert code in {2, 4}
    assert said in capsys.readouterr().err
    assert not Path("small", TRIES).exists()


def test_resume_rejects_different_settings(failed: Path, capsys: pytest.CaptureFixture[str], golden) -> None:
    """--resume continues only a search with the same settings."""
    run_shrink(capsys, str(failed), "--out", "small", "--runs", "4", "--confirm", "2", code=2)
    _, stderr = run_shrink(capsys, str(failed), "--out", "small", "--resume", "--error", "0.1", code=4)
    assert stderr == golden


@pytest.mark.sample(2)
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM], ids=lambda number: number.name)
def test_signal_stops_search_and_keeps_best_result(failed: Path, number: signal.Signals) -> None:
    """After a signal, the best scenario so far is printed, the exit code is 2, and the search can be resumed."""
    words = [sys.executable, "-P", "-m", "meshkit_chaos", "shrink", str(failed), "--out", "small"]
    with subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as search:
        for _ in range(3000):
            if Path("small", TRIES, "0006").exists() or search.poll() is not None:
                break
            time.sleep(0.01)
        search.send_signal(number)
        text, stderr = search.communicate(timeout=300)
    assert search.returncode == 2, stderr
    assert "# The search stopped early: " in text
    assert load_scenarios(text.encode(), path="smallest.yaml").value is not None
    assert run(["shrink", str(failed), "--out", "small", "--resume", "--runs", "9", "--confirm", "2"]) == 2


def test_runs_without_a_verdict_do_not_lower_failure_rates(failed: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """With an invalid run before the first attempt and before the last confirmation, the rates stay at 100 %."""
    words = (str(failed), "--out", "small", "--confirm", "4")
    run_shrink(capsys, *words)
    log = Path("small/shrink.jsonl")
    lines = log.read_text().splitlines()
    for position in (1, -1):
        lines.insert(position, json.dumps(json.loads(lines[position]) | {"failed": False, "undecided": True}))
    log.write_text("\n".join(lines) + "\n")
    output = "".join(run_shrink(capsys, *words, "--resume"))
    assert output.count("is not counted") == 2
    assert "3 of 3 runs failed" in output
    assert "4 of 4 runs failed" in output
