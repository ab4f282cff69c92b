"""Tests for repositories with old branches, changing builds, submodules and uncommitted work."""

import random
import shutil
from pathlib import Path

import pytest

from meshkit_chaos.bisect.commit_runner import CommitOptions, open_commit_runner
from meshkit_chaos.bisect.search_report import collect_search_notes, describe_outcome, summarize_runs
from meshkit_chaos.bisect.trials import ObjectiveResult
from meshkit_chaos.cli.app import run
from meshkit_chaos.history.opening import open_history
from meshkit_chaos.run.builds.commit_range import CommitRange
from tests.support.bisect.made_up_histories import make_commit_range, make_objective_result, run_search
from tests.support.bisect.made_up_repository import MadeUpRepository, election_timeout_header

Capture = pytest.CaptureFixture[str]
OPTIONS = CommitOptions(
    file=Path("chaos-scenarios.yaml"), environment=None, source=None, variables={}, out=Path("out"), allow_commands=True
)
OLD_BRANCH = make_commit_range(10, parents={1: [-5], 7: [0, 6]})
"""A history whose commits 1 to 6 are on a branch that started before the good commit, and commit 7 merges it."""


@pytest.mark.parametrize(("culprit", "inherited"), [(9, range(1, 7)), (4, ()), (7, ()), (1, ())])
def test_an_old_branch_is_not_blamed_for_a_fix_that_it_lacks(culprit: int, inherited: range) -> None:
    """The branch is still searched if its merge brought the failure. If its first commit is blamed, a note adds a caveat."""
    search, state = run_search(
        OLD_BRANCH, lambda commit, _: make_objective_result(8 if commit >= culprit or commit in inherited else 1)
    )
    assert (state.outcome, state.suspects and state.suspects.commits, state.steps) == ("found", 1 << culprit, ())
    assert any("--good c-5" in one for one in collect_search_notes(search, state)) is (culprit == 1)


def test_each_commit_uses_its_own_build_command(repository: MadeUpRepository) -> None:
    """A compiler flag can be the cause, and an old commit lacks the files that a newer build command names."""
    flag = repository.edit("Optimise", "mesh.yaml", "[cc,", "[cc, -O1,")
    unreadable = repository.edit("A slip", "mesh.yaml", "kind: process", "kind: [")
    repository.git("revert", "--no-edit", unreadable)
    repository.git("mv", "mesh.c", "main.c")
    repository.edit("Rename", "mesh.yaml", "mesh.c]", "main.c]")
    source = OPTIONS.repository()
    with open_commit_runner(OPTIONS, source, documents_of=source.commit("HEAD")) as runner:
        assert len({runner.builds.require_build(source.commit(name)).identity for name in ("good", flag)}) == 2
        assert "main.c" in runner.builds.get_or_build(source.commit(unreadable)).problem


def test_directory_missing_from_a_commit_is_named(repository: MadeUpRepository, capsys: Capture) -> None:
    """The error names the missing directory instead of suggesting that the compiler is missing."""
    Path("service").mkdir()
    repository.git("mv", *repository.git("ls-files").split(), "service")
    repository.git("commit", "--message", "Move")
    assert run(["compare", "good", "HEAD", "--file", "service/chaos-scenarios.yaml", "--allow-commands"]) == 2
    assert "this commit has no directory service" in capsys.readouterr().err


def test_submodules_come_from_the_checkout(repository: MadeUpRepository, tmp_path: Path) -> None:
    """A submodule is checked out at its pinned commit without its server, because a CI job no longer has
    credentials by then.
    """
    library = MadeUpRepository(tmp_path / "library")
    library.commit("Wait longer", election_timeout_header(400))
    repository.git("-c", "protocol.file.allow=always", "submodule", "add", "--quiet", "../library", "third party")
    repository.git("commit", "--message", "Use the library")
    repository.git("-C", "third party", "checkout", "--quiet", "good")
    shutil.rmtree(library.folder)
    source = OPTIONS.repository()
    source.check_out(source.commit("HEAD"), tmp_path / "tree", variables={})
    assert "400" in (tmp_path / "tree/third party/election.h").read_text()
    assert "300" in Path("third party/election.h").read_text()


def test_compare_notes_base_drift_and_uncommitted_changes(repository: MadeUpRepository, capsys: Capture) -> None:
    """Compare notes newer base commits and uncommitted changes, and its own directory stays out of `git status`."""
    fork = repository.head
    repository.commit("Notes", {"NOTES": "on main"})
    repository.git("switch", "--quiet", "--create", "change", fork)
    repository.commit("Other notes", {"TODO": "on a branch"})
    Path("election.h").write_text("not committed")
    assert run(["compare", "main", "HEAD", "--allow-commands"]) == 0
    printed = capsys.readouterr().out
    assert f"compare with {fork[:10]}" in printed
    assert "These uncommitted changes are not compared: election.h." in printed
    assert repository.git("status", "--short") == "M election.h"


@pytest.mark.parametrize("options", [(), ("--changed",)])
@pytest.mark.parametrize("staged", [False, True])
def test_compare_gives_no_pass_if_the_only_change_is_uncommitted(
    repository: MadeUpRepository, capsys: Capture, options: tuple[str, ...], staged: bool
) -> None:
    """A developer who compares main with HEAD before committing gets no green result."""
    Path("election.h").write_text("not committed")
    if staged:
        repository.git("add", "election.h")
    assert run(["compare", "main", "HEAD", "--allow-commands", *options]) == 2
    assert "These uncommitted changes are not compared: election.h." in capsys.readouterr().out


@pytest.mark.parametrize(("modules", "code"), [("[leadership]", 0), ("[leadershp]", 4), ("leadership", 4)])
def test_lint_checks_the_module_table(repository: MadeUpRepository, modules: str, code: int) -> None:
    """`lint *.yaml` recognises the module table, even if a path in it is named like a key of another file type."""
    (repository.folder / "chaos-modules.yaml").write_text(f"src/: {modules}\nrequirements: []\n")
    assert run(["lint", "chaos-modules.yaml"]) == code


def test_the_address_of_the_history_is_not_printed(repository: MadeUpRepository, capsys: Capture) -> None:
    """The history's location is not printed, because it may contain a password."""
    place = str(repository.home / "hunter2")
    with open_history(place, make=True):
        assert run(["bisect", "--history", place]) == 0
    assert "hunter2" not in capsys.readouterr().err


@pytest.mark.parametrize("rate", [1, 0.4])
@pytest.mark.parametrize("fix", [1, 3, 5, 7, 10])
def test_fix_is_found_on_a_branch_in_a_merge_and_in_a_revert(fix: int, rate: float) -> None:
    """The search also works backwards, for a failure that occurs always or sometimes."""
    history = CommitRange(make_commit_range(10, parents={4: [1], 7: [3, 6]}, reverts={10: 8}).commits, seeks_fix=True)
    chance = random.Random(fix)
    search, state = run_search(
        history,
        lambda commit, _: make_objective_result(8 if not history.contains(commit, fix) and chance.random() < rate else 1),
    )
    assert describe_outcome(search, state).startswith(f"The failure was fixed by c{fix} ")


def test_worst_time_is_never_below_the_median() -> None:
    """Times without an upper bound are ranked by their lower bound."""
    runs = [ObjectiveResult(failed=True, lo=seconds * 10**9) for seconds in (3, 4, 2)]
    assert summarize_runs(runs).endswith("median more than 3 s, worst more than 4 s")
