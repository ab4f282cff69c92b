"""Tests that ``test`` sweeps the injection offset if leadership uses a lease, and reports what one lucky offset hides."""

from pathlib import Path

import pytest

from tests.support.run.in_process_cli import CommandOutcome, command


@pytest.fixture(autouse=True)
def first_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Every test begins with what ``init`` writes."""
    monkeypatch.chdir(tmp_path)
    assert command("init", "--simulated").code == 0


def run_scenario_test(world: str, expected: str, *options: str) -> CommandOutcome:
    """Run one test of the scenario that allows five seconds for a new leader."""
    test = f"  - {{scenario: leader-killed, world: {world}, expect: {expected}}}\n"
    Path("lease.test.yaml").write_text(f"version: 1\nscenarios: chaos-scenarios.yaml\ntests:\n{test}", encoding="utf-8")
    return command("test", "lease.test.yaml", *options)


LUCKY_LEASE = "{lease: {for: 8s, renewed: 5s}}"
"""A lease that gives 3 to 8 seconds without a leader: over five at 60 % of offsets, but not at the tested one."""


def test_pass_at_lucky_offset_is_reported() -> None:
    """A test fails if its scenario passes at the tested offset but fails at others, and reports their share."""
    ended = run_scenario_test(LUCKY_LEASE, "pass")
    assert ended.code == 1
    assert "line 4: passes at the tested injection offset, fails at others" in ended.out
    assert "fails at 60 %, is inconclusive at 5 % of 20 injection offsets over 5 s" in ended.out
    assert "with `spread: 5s`, 2 runs would detect this with a probability of 95 %" in ended.out


def test_test_can_expect_failure_at_some_offsets() -> None:
    """With `moments: some`, a failure at some offsets is expected, and those objectives count as seen failing."""
    ended = run_scenario_test(LUCKY_LEASE, "{verdict: fail, moments: some}", "--format", "json")
    assert ended.code == 0, ended
    (test,) = ended.data["tests"]
    assert test["seen"]["verdict"] == "pass"
    assert test["moments"]["failing"] == 0.6
    assert [one["verdict"] for one in test["moments"]["strikes"]].count("fail") == 12
    assert ended.data["never_failed"] == []


def test_system_that_meets_limit_at_every_offset_passes() -> None:
    """No offset fails if the whole lease is shorter than the limit. The environment file can also define the lease."""
    file = Path("simulated-mesh.yaml")
    text = file.read_text("utf-8").replace("election: 1500ms", "lease: {for: 4s, renewed: 3s}")
    file.write_text(text, encoding="utf-8")
    ended = run_scenario_test("{}", "pass")
    assert ended.code == 0, ended
    assert "passes at each of 20 injection offsets over 3 s" in ended.out
    assert "would detect this with a probability of" not in ended.out


def test_behaviour_without_a_cycle_is_run_once() -> None:
    """There is no sweep if nothing depends on the injection offset."""
    ended = run_scenario_test("{leader back after: 3s}", "pass", "--format", "json")
    assert ended.code == 0
    assert "moments" not in ended.data["tests"][0]
