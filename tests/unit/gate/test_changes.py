"""Tests that the series after a failure is owed by the builds that contain the failing change, and by no others (rule 6)."""

from pathlib import Path

import pytest

from meshkit_chaos.base.errors import HistoryProblem
from meshkit_chaos.history.files.changes import decode_change, encode_change
from meshkit_chaos.history.stores.folder import FolderStore
from tests.support.gate.sample_project import FAST, MESH, SLOW, edit_file

SOURCE = "".join(f"line {number}\n" for number in range(1, 21))
BUG, FIX = ("line 5\n", "bug\n"), ("line 5\n", "fix\n")
INSERTED_BUG, INSERTED_FIX = (("line 5\n", f"line 5\n{text}\n") for text in ("bug", "fix"))
ELSEWHERE, BESIDE = ("line 15\n", "other\n"), ("line 6\n", "other\n")
ABOVE = ("line 4\n", "above\n")
SPREAD = ("--spread", "3s")


@pytest.fixture(autouse=True)
def first(repo):
    """The first commit of main, which has passed."""
    Path("server.py").write_text(SOURCE)
    commit = repo.start()
    repo.run()
    return commit


def commit_edits(repo, branch, *edits):
    for edit in edits:
        edit_file("server.py", *edit)
    return repo.commit(branch)


def fail(repo):
    Path("mesh.yaml").write_text(MESH % SLOW)
    assert repo.run_in_ci(*SPREAD, branch=repo.branch) == 1
    Path("mesh.yaml").write_text(MESH % FAST)


def delete_feature(repo, folder, commits):
    """Store what an import would have stored, and make git forget the branch."""
    repo.store = FolderStore(folder)
    repo.store.add(dict(encode_change(repo.graph.read_change(None, name, [repo.graph.branches["main"]])) for name in commits))
    del repo.graph.branches["feature"]
    for name in commits:
        del repo.graph.commits[name]


def owes_series(repo):
    repo.run(*SPREAD, branch=repo.branch)
    rules = [item["rule"] for item in repo.decide()["items"]]
    assert rules in ([0], [6])
    return rules == [6]


@pytest.mark.parametrize("is_deleted", [False, True])
@pytest.mark.parametrize(
    ("failing", "commits", "is_owed"),
    [
        pytest.param(BUG, [[ELSEWHERE], [BUG]], True, id="rebased"),
        pytest.param(BUG, [[BESIDE], [BUG]], True, id="rebased over a neighbour"),
        pytest.param(BUG, [[ELSEWHERE], [BUG], [BUG[::-1]]], True, id="rebased and reverted"),
        pytest.param(BUG, [[FIX]], True, id="squashed with its fix"),
        pytest.param(INSERTED_BUG, [[INSERTED_FIX]], True, id="an insertion squashed with its fix"),
        pytest.param(BUG, [[ABOVE, BESIDE], [FIX]], True, id="squashed with its fix between new neighbours"),
        pytest.param(INSERTED_BUG, [[BESIDE], [INSERTED_FIX]], True, id="an insertion squashed before a new neighbour"),
        pytest.param(INSERTED_BUG, [[ABOVE], [INSERTED_FIX]], True, id="an insertion squashed after a new neighbour"),
        pytest.param(INSERTED_BUG, [[BESIDE], [ABOVE]], False, id="an insertion abandoned between other edits"),
        pytest.param(BUG, [[ELSEWHERE]], False, id="abandoned"),
        pytest.param(BUG, [[BESIDE]], False, id="abandoned beside another edit"),
    ],
)
def test_the_series_follows_the_edited_lines(repo, tmp_path_factory, failing, commits, is_owed, is_deleted):
    """The answer is the same with and without the branch."""
    failed = commit_edits(repo, "feature", failing)
    fail(repo)
    repo.check_out("main")
    if is_deleted:
        delete_feature(repo, tmp_path_factory.mktemp("store"), [failed])
    for edits in commits:
        commit_edits(repo, "main", *edits)
    assert owes_series(repo) == is_owed


@pytest.mark.parametrize(("picked", "is_owed"), [(BUG, True), (ELSEWHERE, False), (("line 10\n", "hotfix\n"), False)])
def test_a_release_owes_the_series_only_for_a_cherry_pick_of_the_failing_change(repo, first, picked, is_owed):
    """The change that had passed on main is no part of the failing one."""
    commit_edits(repo, "main", ELSEWHERE)
    repo.run()
    commit_edits(repo, "main", BUG)
    fail(repo)
    repo.check_out(first)
    commit_edits(repo, "release/1", picked, ("line 19\n", "release\n"))
    assert owes_series(repo) == is_owed


@pytest.mark.parametrize(("merged", "is_owed"), [(FIX, False), (BUG, True)])
def test_the_passes_of_a_squashed_fix_count_only_if_the_fix_was_merged(repo, tmp_path_factory, merged, is_owed):
    """After a merge commit, they would have counted too."""
    failed = commit_edits(repo, "feature", BUG)
    fail(repo)
    fixed = commit_edits(repo, "feature", ("bug", "fix"))
    repo.run(*SPREAD, "--repeat", "11", branch="feature")
    repo.check_out("main")
    delete_feature(repo, tmp_path_factory.mktemp("store"), [failed, fixed])
    commit_edits(repo, "main", ELSEWHERE)
    commit_edits(repo, "main", merged)
    assert owes_series(repo) == is_owed


def test_passes_of_commits_that_the_clone_lacks_are_no_series(repo):
    """Nothing shows that they had the failing change."""
    failed = commit_edits(repo, "feature", BUG)
    fail(repo)
    repo.check_out("main")
    passed = commit_edits(repo, "main", ELSEWHERE)
    repo.run(*SPREAD, "--repeat", "11")
    commit_edits(repo, "main", FIX)
    del repo.graph.branches["feature"], repo.graph.commits[failed], repo.graph.commits[passed]
    assert owes_series(repo)


def test_a_version_stamp_is_no_part_of_a_change(repo):
    """An abandoned branch and main have both raised the version."""
    Path("chaos-project.yaml").write_text("version: 1\nstamps: [VERSION, mesh.yaml]\n")
    Path("VERSION").write_text("1.0\n")
    repo.commit()
    for branch, edit in (("feature", BUG), ("main", ELSEWHERE)):
        Path("VERSION").write_text("1.1\n")
        commit_edits(repo, branch, edit)
        if branch == "feature":
            fail(repo)
            repo.check_out("main")
    assert not owes_series(repo)


def test_the_failure_of_a_branch_without_changes_is_that_of_its_base(repo):
    """The branch had main's content."""
    Path("README.md").write_text("More")
    repo.commit("feature")
    fail(repo)
    repo.check_out("main")
    commit_edits(repo, "main", ELSEWHERE)
    assert owes_series(repo)


def test_a_stored_change_has_no_source_text_and_cannot_be_altered(repo, first):
    """The history may have more readers than the source."""
    change = repo.graph.read_change(None, commit_edits(repo, "feature", BUG), [first])
    name, data = encode_change(change)
    assert (decode_change(name, data), b"bug" in data, b"line" in data) == (change, False, False)
    with pytest.raises(HistoryProblem):
        decode_change(name, data.replace(b"server", b"client"))
