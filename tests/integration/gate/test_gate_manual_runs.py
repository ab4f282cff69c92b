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
from tests.support.gate.git_repository import commit_all, commit_and_push, commit_fix, git, start_repository
from tests.support.gate.sample_project import FAST, MESH, POLICY, ROUTES, SLOW, write_scenarios
from tests.support.run.in_process_cli import command


def test_a_deleted_branchs_failure_follows_its_squash_and_nothing_else(tmp_path, monkeypatch):
    """The clone lacks the failing commit, so only the history knows what it changed. That is none of main's failing nights."""
    start_repository(tmp_path, monkeypatch)
    git("checkout", "-qb", "pr")
    Path("naïve name.c").write_text("bug\n")
    failed = commit_all("Add a bug")
    Path("mesh.yaml").write_text(MESH % SLOW)
    imported_ci_run("--spread", "3s", branch="pr")
    git("checkout", "-qf", "main")
    for words in ("branch -qD pr", "reflog expire --expire=now --all", "prune"):
        git(*words.split())
    commit_fix()
    imported_run("--spread", "3s")
    assert gate_decision()["open"]
    Path("naïve name.c").write_text("bug\n")
    commit_and_push()
    imported_run("--spread", "3s")
    (item,) = gate_decision()["items"]
    assert (item["rule"], failed[:12] in item["sentence"]) == (6, True)
    Path("chaos-gate.yaml").write_text(POLICY + "failures: {at_most: 0, nights: 10}\n")
    commit_and_push()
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
