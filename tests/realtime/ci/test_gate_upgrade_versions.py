"""Tests that the gate credits an upgrade to a commit only if that commit was the new version."""

import shutil
from pathlib import Path

import pytest

from tests.support.ci.gate_commands import follow, record
from tests.support.ci.source_directory_project import ENVIRONMENT, MAIN, RUN, SCENARIOS, write_project

TO_APP = "upgrade: {to: {binaries: {app: app}}}\n"
FROM_OLD = "upgrade: {from: {binaries: {app: old}}}\n"


@pytest.fixture
def outside(team, tmp_path):
    """Write a project that upgrades from `old` to `app`, and return a third version that is outside the repository."""
    write_project(broken="")
    for folder in (Path("old"), Path("older"), tmp_path / "outside"):
        shutil.copytree("app", folder)
        (folder / "main.sh").write_text(f": {folder.name}\n{MAIN}")
    Path("lab.yaml").write_text(ENVIRONMENT + FROM_OLD)
    Path("chaos-scenarios.yaml").write_text(SCENARIOS.replace("fault: kill", "fault: upgrade").replace(", hold: 1s", ""))
    return tmp_path / "outside"


def write_live_file(old):
    text = ENVIRONMENT.replace("path: app", f"path: {old}")
    Path("live.yaml").write_text(text + TO_APP)
    with Path("chaos-scenarios.yaml").open("a") as file:
        file.write(SCENARIOS.partition("scenarios:\n")[2].replace("id: killed", "id: plain"))


@pytest.mark.sample(1)
@pytest.mark.parametrize("is_equal", [False, True])
def test_source_in_another_worktree_counts_only_if_it_is_equal(team, gate, tmp_path, is_equal):
    """The scenario's own environment file names that worktree."""
    write_project(broken="")
    Path("lab.yaml").write_text(ENVIRONMENT.replace("path: app", f"path: {tmp_path}/release/app"))
    team.push()
    team.git("worktree", "add", "--quiet", "--detach", str(tmp_path / "release"))
    Path("README.md" if is_equal else "app/main.sh").write_text("exit 1")
    commit = team.push()
    assert record(RUN + commit) == 0
    assert gate(commit)["open"] == is_equal


def write_release_project(tmp_path):
    write_project(broken="")
    Path("lab.yaml").write_text(ENVIRONMENT + "upgrade: {from: last-release}\n")
    Path("live.yaml").write_text(ENVIRONMENT.replace("path: app", f"path: {tmp_path}/release/app") + TO_APP)
    Path("chaos-scenarios.yaml").write_text(SCENARIOS.replace("fault: kill", "fault: upgrade").replace(", hold: 1s", ""))


def test_an_uncommitted_new_version_does_not_count(team, gate, outside):
    """The edit is in the scenario's own environment file."""
    commit = team.push()
    Path("lab.yaml").write_text(ENVIRONMENT + FROM_OLD.replace("{from:", f"{{to: {{binaries: {{app: {outside}}}}}, from:"))
    assert record(RUN + commit) == 0
    assert not gate(commit)["open"]


def test_a_scenario_without_an_upgrade_tests_only_the_old_version(team, gate, outside):
    """That version is in another worktree, so only the upgrade in the same environment counts for the commit."""
    write_live_file(outside.parent / "release/app")
    team.push()
    team.git("worktree", "add", "--quiet", "--detach", str(outside.parent / "release"))
    Path("app/main.sh").write_text(f": new\n{MAIN}")
    commit = team.push()
    assert record(f"{RUN}{commit} --env=live.yaml") == 0
    assert [item["code"] for item in gate(commit)["items"]] == ["passed", "other-subject"]


def test_a_required_upgrade_from_the_last_release_is_not_replaced(team, gate, tmp_path, monkeypatch):
    """Another file upgrades from a worktree. The suggested run opens the gate."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    write_release_project(tmp_path)
    team.git("tag", "v1.0.0", team.push())
    Path("app/main.sh").write_text(f": unreleased\n{MAIN}")
    team.push()
    team.git("worktree", "add", "--quiet", "--detach", str(tmp_path / "release"))
    Path("app/main.sh").write_text(f": new\n{MAIN}")
    commit = team.push()
    assert record(f"{RUN}{commit} --env=live.yaml") == 0
    assert (follow(gate(commit)), gate(commit)["open"]) == (0, True)
