"""Tests of how runs of pull requests, and runs in other environments, affect the gate and its advice."""

from pathlib import Path

import pytest
from gate_repository import git
from life_model import FAST, MESH, SLOW
from real_repository import blocking_codes, commit_and_push, gate_decision, imported_run, start_repository, write_scenarios

DEV, NIGHTLY = ("--env", "dev.yaml"), ("--subject", "trigger=nightly")


@pytest.mark.parametrize(
    ("merge", "policy", "blocks"),
    [
        ("merge --no-ff --no-commit pr", "", True),
        ("merge --squash pr", "", True),
        ("cherry-pick -x main..pr", "", True),
        ("status", "", False),
        ("merge --no-ff --no-commit pr", "failures: {at_most: 0, nights: 10}\n", False),
    ],
)
def test_a_timing_dependent_failure_is_merged_with_its_branch(tmp_path, monkeypatch, merge, policy, blocks):
    """One lucky pass on main does not clear it. It is not one of main's failing nights, though."""
    start_repository(tmp_path, monkeypatch, policy)
    git("checkout", "-qb", "pr")
    Path("bug").write_text("1")
    commit_and_push()
    Path("mesh.yaml").write_text(MESH % SLOW)
    imported_run("--spread", "3s", branch="pr")
    Path("mesh.yaml").write_text(MESH % FAST)
    Path("notes").write_text("1")
    commit_and_push()
    git("checkout", "-q", "main")
    git(*merge.split())
    commit_and_push()
    imported_run("--spread", "3s")
    assert blocking_codes() == ({"a": "failed"} if blocks else {})
    if "--squash" in merge:
        imported_run("--spread", "3s", "--repeat", "11")
        assert gate_decision()["open"]


@pytest.mark.parametrize(
    ("runs", "advises_dev"),
    [([NIGHTLY, DEV, DEV], False), ([(), DEV], False), ([DEV, DEV, ()], True), ([DEV + NIGHTLY, ()], True)],
)
def test_the_advice_uses_the_usual_environment(tmp_path, monkeypatch, runs, advises_dev):
    """The newest run may be somebody's experiment, in an environment that lacks the build's regression."""
    start_repository(tmp_path, monkeypatch)
    Path("dev.yaml").write_text((MESH % FAST).replace("name: sim", "name: dev"))
    commit_and_push()
    for options in runs:
        imported_run(*options)
    (line,) = gate_decision(commit_and_push())["items"][0]["commands"]
    assert ("dev.yaml" in line) == advises_dev


@pytest.mark.parametrize(("election", "noted"), [(SLOW, True), (FAST, False)])
def test_a_pass_with_the_settings_of_another_file_is_noted(tmp_path, monkeypatch, election, noted):
    """The operator chose the file, so the pass counts."""
    start_repository(tmp_path, monkeypatch)
    Path("dev.yaml").write_text(MESH % FAST)
    Path("mesh.yaml").write_text(MESH % election)
    commit_and_push()
    imported_run(*DEV)
    decision = gate_decision()
    assert (decision["open"], any("--env dev.yaml" in note for note in decision["notes"])) == (True, noted)


@pytest.mark.parametrize("options", [(), ("--env", "mesh.yaml")])
def test_the_advice_for_a_missing_night_names_no_file_that_has_moved(tmp_path, monkeypatch, options):
    """The only earlier run is from before the move."""
    start_repository(tmp_path, monkeypatch, 'nightly: {cron: "* * * * *", grace: 1s, subject: {trigger: nightly}}\n')
    imported_run(*options)
    write_scenarios("a", file="chaos/all.yaml")
    Path("chaos-scenarios.yaml").replace("chaos/all.yaml")
    Path("mesh.yaml").replace("chaos/mesh.yaml")
    (line,) = next(one for one in gate_decision(commit_and_push())["items"] if one["code"] == "nightly-missing")["commands"]
    files = [word for word in line.split() if word.endswith(".yaml")]
    assert (files[0], all(Path(one).exists() for one in files)) == ("chaos/all.yaml", True)
