"""Tests for the commit range, objective and injection offsets that a search takes from the history."""

from pathlib import Path

from meshkit_chaos.bisect.commit_runner import CommitOptions
from meshkit_chaos.bisect.search import find_failed_night
from tests.support.gate.gate_commands import imported_run
from tests.support.gate.git_repository import commit_and_push, git, start_repository
from tests.support.gate.sample_project import MESH, SLOW, write_scenarios
from tests.support.run.in_process_cli import command


def test_bisect_names_what_it_has_searched_in_vain(tmp_path, monkeypatch):
    """A failure may be in another scenario file, and a pass on another branch."""
    start_repository(tmp_path, monkeypatch)
    imported_run(branch="feature")
    assert "no current failure of chaos-scenarios.yaml" in command("bisect").err
    Path("mesh.yaml").write_text(MESH % SLOW)
    commit_and_push()
    imported_run()
    error = command("bisect", "--branch=main").err
    assert ("a failed on main" in error, "with --branch" in error) == (True, True)


def test_bisect_names_the_commit_of_a_failure_that_it_does_not_search(tmp_path, monkeypatch):
    """Two scenarios fail at the same commit."""
    start_repository(tmp_path, monkeypatch)
    write_scenarios("a", "b")
    Path("mesh.yaml").write_text(MESH % SLOW)
    bad = commit_and_push()
    imported_run()
    assert f"not part of this search: b at {bad[:10]}" in command("bisect").err


def test_a_good_commit_is_not_paired_with_a_failure_on_another_branch(tmp_path, monkeypatch):
    """The search ends at HEAD instead, which here is the good commit itself."""
    start_repository(tmp_path, monkeypatch)
    git("switch", "--create", "feature")
    Path("mesh.yaml").write_text(MESH % SLOW)
    commit_and_push()
    imported_run(branch="feature")
    git("switch", "main")
    Path("README.md").write_text("More")
    commit_and_push()
    assert "are both" in command("bisect", "a", "--good=HEAD").err


def test_the_ancestry_comes_from_the_checkout(tmp_path, monkeypatch):
    """A branch's first run fails, and then the developer tries the commit at which the branch began."""
    good = start_repository(tmp_path, monkeypatch)
    git("switch", "--create", "feature")
    Path("mesh.yaml").write_text(MESH % SLOW)
    bad = commit_and_push()
    imported_run(branch="feature")
    git("switch", "main")
    imported_run(commit=good[:8])
    options = CommitOptions(
        file=Path("chaos-scenarios.yaml"), environment=None, source=None, variables={}, out=Path("out"), allow_commands=False
    )
    found = find_failed_night(options, None, history="chaos-history", branch=None, new=False)
    assert (found.good, found.bad) == (good[:8], bad)
