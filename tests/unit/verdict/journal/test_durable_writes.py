"""Tests durability against power failure: every new directory is synced in its parent."""

import os
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.base.errors import CannotRun, JournalUnwritable
from meshkit_chaos.base.files import make_folders, write_durably
from meshkit_chaos.environments.state import OpenRun, save_open_run, take_lease
from meshkit_chaos.verdict.invocation_log import InvocationLog
from meshkit_chaos.verdict.journal.files import Journal


@pytest.fixture
def synced(monkeypatch: pytest.MonkeyPatch) -> list[Path]:
    """The paths that were synced, in order. Each sync is really executed."""
    seen: list[Path] = []
    real = os.fsync

    def noting(descriptor: int) -> None:
        real(descriptor)
        seen.append(Path(f"/proc/self/fd/{descriptor}").readlink())

    monkeypatch.setattr(os, "fsync", noting)
    return seen


def test_new_results_directory_and_its_new_parents_are_synced(tmp_path: Path, synced: list[Path]) -> None:
    """Every new directory down to the invocation log is on disk before any run is announced."""
    InvocationLog(tmp_path / "a" / "b" / "out").close()
    assert {tmp_path, tmp_path / "a", tmp_path / "a" / "b", tmp_path / "a" / "b" / "out"} <= set(synced)


def test_new_run_directory_and_its_new_parents_are_synced(tmp_path: Path, synced: list[Path]) -> None:
    """The directories between the invocation's and the run's are new, so they are synced too."""
    (tmp_path / "out").mkdir()
    Journal.create(tmp_path / "out" / "runs" / "one" / "001", ManualClock()).close()
    runs = tmp_path / "out" / "runs"
    assert {tmp_path / "out", runs, runs / "one", runs / "one" / "001"} <= set(synced)
    assert tmp_path not in synced, "what was there before is not ours to sync"


def test_new_lease_directory_and_its_new_parents_are_synced(tmp_path: Path, synced: list[Path]) -> None:
    """An environment's directory holds what is needed to revert a fault, so it must not be lost."""
    os.close(take_lease(tmp_path / "state" / "environments" / "lab", holder="one"))
    assert {tmp_path, tmp_path / "state", tmp_path / "state" / "environments"} <= set(synced)


def test_relative_path_is_created_in_the_working_directory(
    tmp_path: Path, synced: list[Path], monkeypatch: pytest.MonkeyPatch
) -> None:
    """A relative path, as in ``--out results``, is created and synced under the working directory."""
    monkeypatch.chdir(tmp_path)
    make_folders(Path("results") / "tonight")
    assert (tmp_path / "results" / "tonight").is_dir()
    assert synced == [tmp_path / "results", tmp_path]


def test_existing_directory_is_not_synced(tmp_path: Path, synced: list[Path]) -> None:
    """Creating a directory that already exists changes and syncs nothing."""
    make_folders(tmp_path)
    assert synced == []


def test_a_file_that_cannot_be_replaced_stays_as_it_was(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, golden) -> None:
    """If a replacement fails, the old content stays intact and no partial file is left."""
    path = tmp_path / "note"
    write_durably(path, b"old")

    def full(_: int) -> None:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(os, "fsync", full)
    with pytest.raises(OSError, match="No space left"):
        write_durably(path, b"new")
    assert path.read_bytes() == b"old"
    assert list(tmp_path.iterdir()) == [path]
    with pytest.raises(CannotRun) as raised:
        save_open_run(tmp_path, OpenRun(run="x"))
    assert str(raised.value) == golden


def test_sync_error_raises_journal_unwritable(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """An I/O error while creating directories is reported as an unwritable journal."""

    def broken(_: int) -> None:
        raise OSError(5, "Input/output error")

    monkeypatch.setattr(os, "fsync", broken)
    with pytest.raises(JournalUnwritable, match="Input/output error"):
        Journal.create(tmp_path / "out" / "runs" / "one" / "001", ManualClock())
    with pytest.raises(JournalUnwritable, match="Input/output error"):
        InvocationLog(tmp_path / "out" / "again")
