"""Tests that decisions and overrides are kept in the history, where they count as renewals but never open the gate."""

import shutil
from pathlib import Path

import pytest

from tests.support.gate.gate_commands import APPROVAL_OPTIONS, REFS, gate_decision, imported_run
from tests.support.gate.git_repository import commit_and_push, git, start_repository
from tests.support.gate.sample_project import MESH, SLOW, write_scenarios
from tests.support.run.in_process_cli import command

TWO_OBJECTIVES = "objectives: [{converge: one-leader, within: 2s}, {converge: one-leader, id: sooner, within: 1s}]"
ONE_RUN_REFS = ("--policy-ref", "origin/main", "--overrides-ref", "HEAD")


@pytest.fixture(autouse=True)
def slow_build(tmp_path, monkeypatch):
    start_repository(tmp_path, monkeypatch)
    Path("mesh.yaml").write_text(MESH % SLOW)


def release_with_one_run_override(*more):
    """Release as the generated pipeline does, with an override that is committed on top of main and never pushed."""
    commit = commit_and_push()
    imported_run()
    accept = (
        "--within",
        "9s",
        "--subject",
        f"commit={commit}",
        "--approval-record",
        "chaos-override",
        *APPROVAL_OPTIONS,
        *more,
    )
    assert command("gate", "override", "a", "converge-one-leader", *accept).code == 0
    git("add", "chaos-overrides.yaml")
    git("commit", "-qm", "approved in this run")
    command("gate", "check", *ONE_RUN_REFS, "--subject", f"commit={commit}", "--log", "results/gate.jsonl")
    found = gate_decision(commit, ONE_RUN_REFS)
    git("reset", "-q", "--hard", "origin/main")
    return found


@pytest.mark.parametrize("carried_by", ["the history itself", "push and pull", "the log"])
def test_the_third_override_for_one_run_needs_a_second_approver(carried_by):
    """Unpushed overrides count as renewals, whether they reach the next job by a shared history, push and pull, or the log."""
    for _ in range(2):
        assert release_with_one_run_override()["open"]
        if carried_by == "push and pull":
            command("history", "push", "results/remote")
            shutil.rmtree("chaos-history")
            assert command("history", "pull", "results/remote").code == 0
        if carried_by == "the log":
            assert command("history", "import", "results/gate.jsonl", "--history", "results/kept").code == 0
            shutil.rmtree("chaos-history/artifacts/decisions")
            shutil.copytree("results/kept/artifacts/decisions", "chaos-history/artifacts/decisions")
    third = release_with_one_run_override()
    assert (third["open"], third["overrides"][0]["refusal"]) == (False, "second-renewal")
    assert gate_decision()["items"][0]["commands"][0].endswith("--second-approver …")
    assert release_with_one_run_override("--second-approver", "cy")["open"]


def test_a_stored_override_opens_nothing_and_shows_on_the_dashboard():
    """A stored override does not open a later check, and the dashboard shows it without being given the log."""
    assert release_with_one_run_override("--ticket", "MESH-4711")["open"]
    assert not gate_decision()["open"]
    assert command("dashboard", "export", "results/site", "--policy", "chaos-gate.yaml", *REFS).code == 0
    page = Path("results/site/gate.html").read_text()
    assert ("MESH-4711" in page, "3 decisions" in page) == (True, True)
    assert "in 2 of the 3" in page


def test_pull_rejects_a_modified_decision():
    """A pull detects a modified decision, because the file name contains its digest."""
    release_with_one_run_override()
    command("history", "push", "results/remote")
    next(Path("results/remote").glob("decisions/*/*/*")).write_text("{}")
    assert command("history", "pull", "results/remote", "--history", "results/other").code == 2


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    "names", [["converge-one-leader", "sooner"], ["converge-one-leader sooner"], ["sooner, converge-one-leader"]]
)
def test_one_override_covers_all_missed_objectives(names):
    """The gate suggests one override for all missed objectives.

    For the merge commit, it names the commit that can be released.
    """
    file = Path("chaos-scenarios.yaml")
    file.write_text(file.read_text().replace("objectives: [{converge: one-leader, within: 2s}]", TWO_OBJECTIVES))
    commit = commit_and_push()
    imported_run()
    (line,) = gate_decision()["items"][0]["commands"]
    assert line.split()[3:6] == ["a", "converge-one-leader", "sooner"]
    assert (
        command("gate", "override", "a", *names, "--within", "9s", "--subject", f"commit={commit}", *APPROVAL_OPTIONS).code == 0
    )
    commit_and_push()
    assert gate_decision(commit)["open"]
    assert gate_decision()["items"][0]["remedy"].startswith(f"release commit {commit} instead")
    Path("code").write_text("changed")
    commit_and_push()
    assert commit not in gate_decision()["items"][0]["remedy"]


def test_a_rename_does_not_reset_the_renewals():
    """The third override needs a second approver under the new id, too."""
    for _ in range(2):
        release_with_one_run_override()
    write_scenarios("b", more="    was: a\n")
    commit = commit_and_push()
    imported_run()
    assert gate_decision()["items"][0]["commands"][0].endswith("--second-approver …")
    command(
        "gate", "override", "b", "converge-one-leader", "--within", "9s", "--subject", f"commit={commit}", *APPROVAL_OPTIONS
    )
    commit_and_push()
    assert gate_decision(commit)["overrides"][0]["refusal"] == "second-renewal"


def follow_the_advice(commit):
    """Follow the gate's advice until it opens, for at most five steps, and return the subcommand of each step."""
    steps = []
    while not (found := gate_decision(commit))["open"] and len(steps) < 5:
        line = next(one for one in found["items"] if one["commands"])["commands"][0]
        words = line.rpartition(" && ")[2].partition(" --reason")[0].split()[1:]
        steps.append(words[0])
        if words[0] == "gate":
            command(*words, *APPROVAL_OPTIONS)
            commit_and_push()
        else:
            imported_run(words[1], commit=commit)
    return steps


def import_invalid_run():
    """Import a run that is invalid because its steady state can never hold."""
    Path("results/never.yaml").parent.mkdir(exist_ok=True)
    Path("results/never.yaml").write_text(Path("chaos-scenarios.yaml").read_text().replace('"== 1"', '"== 7"'))
    ran = command(
        "run", "--file", "results/never.yaml", "--env", "mesh.yaml", "--out", "results/invalid", "--subject", "commit=HEAD"
    )
    assert (ran.code, command("history", "import", "results/invalid").code) == (2, 0)


@pytest.mark.sample(1)
@pytest.mark.parametrize("runs", [(import_invalid_run, imported_run), (imported_run, import_invalid_run)])
def test_an_invalid_run_is_no_dead_end_for_an_override(runs):
    """An override still works before and after an invalid run of another version of the scenario."""
    commit = commit_and_push()
    for run in runs:
        run()
    assert follow_the_advice(commit) == ["gate"]


def test_renewal_order_does_not_depend_on_the_order_of_use():
    """The first override is not a renewal even if later ones are used first, because git shows when each was written."""
    builds = []
    for number in range(3):
        builds.append(commit_and_push())
        imported_run()
        more = ("--subject", f"commit={builds[-1]}", *(("--second-approver", "cy") if number == 2 else ()))
        assert command("gate", "override", "a", "converge-one-leader", "--within", "9s", *APPROVAL_OPTIONS, *more).code == 0
        commit_and_push()
    assert [gate_decision(build)["open"] for build in reversed(builds)] == [True, True, True]


def test_a_revocation_outlives_the_branch_that_held_it():
    """Once a stored decision has recorded a revocation, deleting the branch that held it does not undo it."""
    Path("chaos-gate.yaml").write_text(Path("chaos-gate.yaml").read_text() + 'branches: [main, "release/*"]\n')
    build = commit_and_push()
    imported_run()
    accept = ("--within", "9s", "--subject", f"commit={build}", "--id", "o", *APPROVAL_OPTIONS)
    command("gate", "override", "a", "converge-one-leader", *accept)
    commit_and_push()
    assert gate_decision(build)["open"]
    git("checkout", "-qb", "release/1")
    command("gate", "revoke", "o", "--reason", "r", "--by", "cy")
    commit_and_push()
    git("checkout", "-q", "main")
    (before,) = gate_decision(build)["overrides"]
    git("branch", "-qD", "release/1")
    git("update-ref", "-d", "refs/remotes/origin/release/1")
    assert (before["refusal"], gate_decision(build)["overrides"]) == ("revoked", [before])
