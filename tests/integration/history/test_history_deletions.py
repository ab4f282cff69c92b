"""Tests that a history branch shows the records that someone deleted, without a fetch of all its commits."""

import subprocess
from itertools import count

import pytest

from meshkit_chaos.history.stores.git import GitBranchStore
from tests.support.gate.git_repository import git

RECORD, OTHER = "records/2026/11/a.json.gz", "runs/2026/11/a.tar.gz"


@pytest.fixture
def open_store(tmp_path):
    """Return a function that opens the branch as a new job does."""
    git("init", "-q", "--bare", "--template=", "origin.git", folder=tmp_path)
    numbers = count()
    return lambda: GitBranchStore(f"git:file://{tmp_path}/origin.git#h", scratch=tmp_path / f"job-{next(numbers)}")


def delete_by_hand(folder, *names, later_commits=0):
    git("clone", "-q", "--branch=h", "origin.git", "clone", folder=folder)
    git("rm", "-q", *names, folder=folder / "clone")
    for _ in range(later_commits + 1):
        git("commit", "-q", "--allow-empty", "--reuse-message=HEAD", "--reset-author", folder=folder / "clone")
    git("push", "-q", folder=folder / "clone")


def test_a_deletion_shows_until_the_record_is_restored(open_store, tmp_path):
    """Neither a copied commit message nor later commits hide it. Only records and announcements are listed."""
    open_store().add({RECORD: b"1", OTHER: b"2"})
    delete_by_hand(tmp_path, RECORD, OTHER, later_commits=17)
    open_store().add({"marks/b.json": b"3"})
    store = open_store()
    assert store.deleted_names() == {RECORD}
    store.change({RECORD: b"1"})
    assert (store.deleted_names(), open_store().deleted_names()) == (set(), set())


def test_an_intact_branch_needs_only_its_tip(open_store, tmp_path):
    """The tool's own deletions, as by a repair, are none."""
    store = open_store()
    store.add({RECORD: b"1"})
    store.change({RECORD: None})
    assert open_store().deleted_names() == set()
    fetched = subprocess.check_output(["git", "rev-list", "--count", "--all"], cwd=tmp_path / "job-1/names")
    assert int(fetched) == 1
