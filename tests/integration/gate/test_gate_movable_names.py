"""Tests that a name that can move, such as a tag or branch, is never used as the identity of a build."""

import json
from pathlib import Path

import pytest

from tests.support.gate.gate_commands import APPROVAL_OPTIONS, blocking_codes, gate_decision, imported_run
from tests.support.gate.git_repository import commit_and_push, commit_fix, git, start_repository
from tests.support.gate.sample_project import FAST, MESH, SLOW
from tests.support.run.in_process_cli import command

OVERRIDE_COMMAND = ("gate", "override", "a", "converge-one-leader", "--within", "9s", *APPROVAL_OPTIONS)


def stored_subject():
    return json.loads(command("history", "list", "--format", "json").out)[0]["subject"]


@pytest.mark.sample("20261226", "v1.0")
@pytest.mark.parametrize("name", ["rc", "20261226", "v1.0", "main", "origin/main", "HEAD~0"])
def test_a_ref_is_stored_as_its_hash(tmp_path, monkeypatch, name):
    """A ref is resolved to its hash when a run is recorded, so the pass stays with that commit when the ref moves."""
    first = start_repository(tmp_path, monkeypatch)
    tags = [("rc",), ("20261226",), ("-am", "annotated", "v1.0")]
    for words in tags:
        git("tag", *words)
    imported_run(commit=name)
    assert stored_subject()["commit"] == first
    commit_fix()
    for words in tags:
        git("tag", "-f", *words)
    assert (gate_decision(first)["open"], gate_decision(name)["open"]) == (True, False)


def test_value_unknown_to_git_is_kept_as_an_opaque_id(tmp_path, monkeypatch):
    """A commit value that git cannot resolve, such as a build number, is stored and matched as it is."""
    start_repository(tmp_path, monkeypatch)
    imported_run(commit="build-17")
    assert (stored_subject()["commit"], gate_decision("build-17")["open"]) == ("build-17", True)


@pytest.mark.parametrize("given", ["v1.0", "refs/tags/v1.0"])
def test_a_tag_is_not_recorded_as_a_branch(tmp_path, monkeypatch, given):
    """A tag given as the branch is recorded as a tag. As a branch, it would have tickets that no later run closes."""
    commit = start_repository(tmp_path, monkeypatch)
    git("tag", "v1.0")
    imported_run(branch=given)
    assert stored_subject() == {"commit": commit, "tag": "v1.0"}


def test_pass_stored_under_a_tag_name_does_not_open_the_gate(tmp_path, monkeypatch):
    """A pass that was stored under a name, because the tag did not exist yet or by an earlier version, counts for no commit."""
    start_repository(tmp_path, monkeypatch)
    imported_run(commit="rc")
    git("tag", "rc")
    for name in ("rc", "HEAD"):
        (item,) = gate_decision(name)["items"]
        assert (item["code"], "commit=rc" in item["sentence"]) == ("other-subject", True)


def test_failure_stored_under_a_tag_blocks_until_the_tag_moves_on(tmp_path, monkeypatch):
    """A failure under a tag's name blocks until the tag points to a commit made after the failure, which
    cannot have caused it.
    """
    start_repository(tmp_path, monkeypatch)
    Path("mesh.yaml").write_text(MESH % SLOW)
    imported_run(commit="rc")
    Path("mesh.yaml").write_text(MESH % FAST)
    git("tag", "rc")
    imported_run()
    assert blocking_codes() == {"a": "failed"}
    monkeypatch.setenv("GIT_COMMITTER_DATE", "2099-01-01T00:00:00Z")
    commit_and_push()
    git("tag", "-f", "rc")
    imported_run()
    assert blocking_codes() == {}


@pytest.mark.parametrize("tagged_first", [True, False])
def test_an_override_does_not_follow_a_tag(tmp_path, monkeypatch, tagged_first):
    """An override does not move with a tag, whether the tag was resolved when it was written or stored by name."""
    start_repository(tmp_path, monkeypatch)
    Path("mesh.yaml").write_text(MESH % SLOW)
    first = commit_and_push()
    imported_run()
    second = commit_and_push()
    imported_run()
    if tagged_first:
        git("tag", "v2", first)
    command(*OVERRIDE_COMMAND, "--subject", "commit=v2")
    commit_and_push()
    git("tag", "-f", "v2", second)
    assert (gate_decision(first)["open"], gate_decision("v2")["open"]) == (tagged_first, False)
