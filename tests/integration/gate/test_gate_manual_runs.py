"""Tests of how runs of pull requests, and runs in other environments, affect the gate and its advice."""

import json
import re
import shlex
from pathlib import Path

import pytest

from tests.support.gate.gate_commands import (
    blocking_codes,
    follow_advice,
    gate_decision,
    imported_ci_run,
    imported_run,
    merge_suggested_override,
)
from tests.support.gate.git_repository import commit_and_push, git, start_repository
from tests.support.gate.sample_project import FAST, MESH, POLICY, ROUTES, SLOW, write_scenarios
from tests.support.run.in_process_cli import command


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("merge", "policy", "blocks"),
    [
        ("merge --no-ff --no-commit pr", "", True),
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
    imported_ci_run("--spread", "3s", branch="pr")
    Path("mesh.yaml").write_text(MESH % FAST)
    Path("notes").write_text("1")
    commit_and_push()
    git("checkout", "-q", "main")
    git(*merge.split())
    commit_and_push()
    imported_run("--spread", "3s")
    assert blocking_codes() == ({"a": "failed"} if blocks else {})
    if blocks:
        imported_run("--spread", "3s", "--repeat", "11")
        assert gate_decision()["open"]


def fail_on_a_branch(content):
    """Commit ``content`` to the file ``code`` on the branch ``pr``, record a timing-dependent failure, and return to main."""
    git("checkout", "-qb", "pr")
    Path("code").write_bytes(content)
    commit = commit_and_push()
    Path("mesh.yaml").write_text(MESH % SLOW)
    imported_run("--spread", "3s", branch="pr")
    git("checkout", "-q", "--", "mesh.yaml")
    git("checkout", "-q", "main")
    return commit


def test_a_failure_of_a_deleted_branch_counts_until_the_build_has_passed_enough_runs(tmp_path, monkeypatch):
    """The clone lacks the failing commit, so the branch may have been squashed."""
    start_repository(tmp_path, monkeypatch)
    failed = fail_on_a_branch(b"bug\n")
    git("branch", "-qD", "pr")
    git("update-ref", "-d", "refs/remotes/origin/pr")
    git("reflog", "expire", "--expire=now", "--all")
    git("gc", "-q", "--prune=now")
    imported_run("--spread", "3s")
    (item,) = gate_decision()["items"]
    assert item["code"] == "failed"
    assert failed[:12] in item["sentence"]
    imported_run("--spread", "3s", "--repeat", "11")
    assert gate_decision()["open"]


@pytest.mark.sample(1)
@pytest.mark.parametrize("way_out", ["override", "merge"])
def test_a_branch_cannot_hide_failed_runs_with_retries(tmp_path, monkeypatch, way_out):
    """They block like a failure, even after a lucky run of main's version, until somebody accepts them."""
    start_repository(tmp_path, monkeypatch)
    Path("mesh.yaml").write_text((MESH % FAST).replace("election: 1s", "lease: {for: 8s, renewed: 5s}"))
    write_scenarios("a", limit=7, more="    spread: 5s\n")
    file = Path("chaos-scenarios.yaml")
    file.write_text(strict := re.sub(r"hold: \d+s", "hold: 10s", file.read_text()))
    commit_and_push()
    git("checkout", "-qb", "pr")
    file.write_text(strict + "    repeats: {up_to: 9, fail_at: 5}\n")
    build = commit_and_push()
    assert json.loads(Path(imported_run("--seed", "1", branch="pr"), "verdict.json").read_text())["scenarios"][0]["flaky"]
    git("checkout", "-q", "main")
    if way_out == "merge":
        assert blocking_codes(build) == {"a": "failed"}
        git("merge", "pr")
        commit_and_push()
    else:
        lucky = imported_run("--seed", "2", commit=build, branch="pr")
        assert (json.loads(Path(lucky, "verdict.json").read_text())["verdict"], blocking_codes(build)) == (
            "pass",
            {"a": "failed"},
        )
        merge_suggested_override(build)
    assert gate_decision(build)["open"]


def test_a_run_records_the_files_of_its_commit(tmp_path, monkeypatch):
    """The gate needs them once a squash has replaced the commit."""
    start_repository(tmp_path, monkeypatch)
    started = json.loads(Path(imported_run(), "invocation.jsonl").read_text().splitlines()[0])
    assert git("rev-parse", "HEAD^{tree}") in json.dumps(started)


@pytest.mark.sample(1)
@pytest.mark.parametrize("ran_in", [["eu"], []])
@pytest.mark.parametrize("file", ["chaos-scenarios.yaml", "chaos/moved.yaml"])
def test_the_advice_for_a_missing_cluster_works_after_a_later_rename(tmp_path, monkeypatch, ran_in, file):
    """The command runs main's file, so it must use main's id."""
    start_repository(tmp_path, monkeypatch)
    Path("chaos-gate.yaml").write_text(POLICY.replace('["*"]', '["*"], clusters: [eu, us]'))
    build = commit_and_push()
    for cluster in ran_in:
        imported_run("--subject", f"cluster={cluster}")
    Path("chaos-scenarios.yaml").unlink()
    write_scenarios("b", file=file, more="    was: a\n")
    commit_and_push()
    for cluster in ("eu", "us"):
        imported_run("--file", file, "--subject", f"cluster={cluster}")
    follow_advice(build)
    assert gate_decision(build)["open"]


@pytest.mark.sample(2)
@pytest.mark.parametrize("repeats", ["{up_to: 3, fail_at: 2}", "{up_to: 5, fail_at: 3}", "{up_to: 3, fail_at: 1}"])
def test_a_tickets_command_repeats_only_the_failed_run(tmp_path, monkeypatch, repeats):
    """Further runs have other seeds and may pass, after which ``repeats`` would tolerate the failure."""
    start_repository(tmp_path, monkeypatch)
    Path("mesh.yaml").write_text(MESH % SLOW)
    Path("chaos-notify.yaml").write_text(ROUTES % "mesh")
    write_scenarios("a", more=f"    repeats: {repeats}\n")
    commit_and_push()
    (line,) = set(re.findall(r'"command": ?"([^"]+)"', command("notify", "preview", imported_run()).out))
    assert command(*shlex.split(line)[1:], "--out", "again").code == 1
    assert len(json.loads(Path("again/verdict.json").read_text())["runs"]) == 1
