"""Tests of a history in a read-only directory, such as a mounted cache or another user's directory."""

from __future__ import annotations

import contextlib
import os
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from meshkit_chaos.errors import HistoryProblem
from meshkit_chaos.history.database import open_sqlite
from meshkit_chaos.history.file_store import FolderStore
from meshkit_chaos.history.sqlite_reader import ReadOnlyHistory, open_read_only

NOBODY = 65534


@pytest.fixture
def index() -> Iterator[Path]:
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:  # other users cannot access pytest's tmp_path
        file = Path(folder) / "index.sqlite"
        open_sqlite(file).close()
        file.chmod(0o444)
        file.parent.chmod(0o555)
        yield file


@contextlib.contextmanager
def open_as_unprivileged_user(index: Path) -> Iterator[ReadOnlyHistory | None]:
    user = os.geteuid()
    with contextlib.ExitStack() as held:
        os.seteuid(user or NOBODY)
        try:
            history = held.enter_context(open_read_only(index, FolderStore(index.parent)))
        finally:
            os.seteuid(user)
        yield history


def test_read_only_history_can_be_read(index: Path) -> None:
    """The history can be read, although SQLite cannot create its lock files there."""
    with open_as_unprivileged_user(index) as history:
        assert history is not None
        assert history.invocations() == ()


def test_read_during_a_write_is_rejected(index: Path) -> None:
    """If the file changes during a read without locks, the result could mix two states, so it is an error."""
    with pytest.raises(HistoryProblem, match="changed while it was being read"), open_as_unprivileged_user(index):
        os.utime(index, ns=(0, 0))
