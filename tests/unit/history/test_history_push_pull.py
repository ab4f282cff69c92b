"""Tests of pushing and pulling histories through a directory or a git branch, also with concurrent pushes."""

from pathlib import Path

import pytest

from meshkit_chaos.base.errors import HistoryProblem, UsageError
from meshkit_chaos.history.opening import open_remote_store
from meshkit_chaos.history.remote.transfer import TransferReport, pull
from meshkit_chaos.history.stores.folder import FolderStore
from tests.support.history.history_builder import (
    SECOND,
    START,
    open_test_history,
)
from tests.support.history.transfers import create_history, pull_history, push_history


def test_pull_can_be_limited_by_time(tmp_path: Path) -> None:
    """A pull with ``since`` imports only invocations from that time on, and a later pull imports the rest."""
    push_history(create_history(tmp_path / "here", 1, 2, 3), str(tmp_path / "share"))
    with open_test_history(tmp_path / "there") as target, open_remote_store(str(tmp_path / "share")) as store:
        assert pull(target, store, since=START + 2 * SECOND) == TransferReport(invocations=2)
        assert min(one.at for one in target.invocations()) == START + 2 * SECOND
        assert pull(target, store) == TransferReport(invocations=1)


def test_pull_rejects_an_altered_bundle_and_imports_the_rest(tmp_path: Path) -> None:
    """An altered bundle is rejected by name on every pull, and all three results are imported from their records."""
    push_history(create_history(tmp_path / "here", 1, 2, 3), str(tmp_path / "share"))
    altered = sorted((tmp_path / "share").rglob("*.tar.gz"))[1]
    altered.write_bytes(altered.read_bytes()[:-20] + bytes(20))
    for arrived in (3, 0):
        moved = pull_history(tmp_path / "there", str(tmp_path / "share"))
        assert moved.invocations == arrived
        assert [name.rpartition("/")[2] for name, _ in moved.refused] == [altered.name]


def test_pull_ignores_unrelated_files_and_symlinks(tmp_path: Path) -> None:
    """Other files and symlinks in a remote are not treated as bundles."""
    push_history(create_history(tmp_path / "here", 1), str(tmp_path / "share"))
    good = next((tmp_path / "share").rglob("*.tar.gz"))
    (good.parent / "notes.txt").write_text("x")
    (good.parent / good.name.replace("01", "02", 1)).symlink_to("/etc/passwd")
    assert pull_history(tmp_path / "there", str(tmp_path / "share")) == TransferReport(invocations=1)


@pytest.mark.parametrize(
    "place", ["git:", "git:#x", "git:--upload-pack=x", "git:x#a b", "git:x#-d", "ftp://x", "s3://", "gti:x#y", "s3:bucket"]
)
def test_invalid_remote_is_rejected(place: str) -> None:
    """Nothing that looks like an option is passed to git, and a misspelt scheme is not treated as a directory."""
    with pytest.raises(UsageError), open_remote_store(place):
        pass


def test_symlinks_in_a_store_are_not_followed(tmp_path: Path, golden) -> None:
    """Trap 28: the store neither writes nor reads through symlinks that lead outside it, and rejects unsafe names."""
    (tmp_path / "outside").mkdir()
    (tmp_path / "store").mkdir()
    (tmp_path / "store" / "runs").symlink_to(tmp_path / "outside")
    (tmp_path / "store" / "x").symlink_to("/etc/passwd")
    store = FolderStore(tmp_path / "store")
    (tmp_path / "outside" / "a").write_text("x")
    with pytest.raises(HistoryProblem, match="points outside"):
        store.add({"runs/2026/a": b"x"})
    with pytest.raises(HistoryProblem, match="points outside"):
        store.read("runs/a")
    with pytest.raises(HistoryProblem) as raised:
        store.read("x")
    assert str(raised.value) == golden
    for name in ("../x", "/x", "a/../x", "", "a//b", "a/.hidden"):
        with pytest.raises(HistoryProblem) as raised:
            store.read(name)
        assert str(raised.value) == golden
    assert [path.name for path in (tmp_path / "outside").iterdir()] == ["a"]
    assert store.names() == frozenset()
