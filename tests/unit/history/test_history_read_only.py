"""Tests of a history in a read-only directory, such as a mounted cache or another user's directory."""

import contextlib
import os
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from meshkit_chaos.base.errors import HistoryProblem
from meshkit_chaos.history.index import database as database_module
from meshkit_chaos.history.index.database import open_sqlite
from meshkit_chaos.history.index.reader import IndexReader
from tests.support.history.history_builder import downgrade_schema

NOBODY = 65534


@pytest.fixture
def index() -> Iterator[Path]:
    # Other users cannot access pytest's tmp_path. The name has characters that are special in a URI.
    with tempfile.TemporaryDirectory(dir="/tmp", prefix="100% ü?mode=memory#") as folder:
        file = Path(folder) / "index.sqlite"
        open_sqlite(file).close()
        yield file


@contextlib.contextmanager
def without_write_access(index: Path) -> Iterator[None]:
    index.chmod(0o444)
    index.parent.chmod(0o555)
    user = os.geteuid()
    os.seteuid(user or NOBODY)
    try:
        yield
    finally:
        os.seteuid(user)


def test_read_only_history_can_be_read(index: Path) -> None:
    """The history can be read, although SQLite cannot create its lock files there."""
    with without_write_access(index):
        assert IndexReader(open_sqlite(index)).invocations() == ()


def test_read_during_a_write_is_rejected(index: Path) -> None:
    """If the file changes during a read without locks, the result could mix two states. A later read sees the change."""
    with without_write_access(index):
        database = open_sqlite(index)
    before = database.state()
    with pytest.raises(HistoryProblem, match="changed while it was being read"), database.reading():
        os.utime(index, ns=(0, 0))
    assert database.state() != before
    assert IndexReader(database).invocations() == ()
    database.close()


def test_older_read_only_history_is_rejected_with_a_hint(index: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """An older index cannot be migrated in place, but a copy can."""
    database = open_sqlite(index)
    with database.writing() as connection:
        downgrade_schema(connection)
    database.close()
    copy = index.parent / "writable" / index.name
    copy.parent.mkdir()
    copy.write_bytes(index.read_bytes())
    open_sqlite(copy).close()  # also imports the libraries, which the other user may be unable to read
    shutil.copytree(Path(database_module.__file__).with_name("migrations"), index.with_name("migrations"))
    monkeypatch.setattr(database_module, "__file__", str(index))  # the checkout may be private, too
    with without_write_access(index), pytest.raises(HistoryProblem, match="may not upgrade it") as raised:
        open_sqlite(index)
    assert "copy its directory" in raised.value.hint
