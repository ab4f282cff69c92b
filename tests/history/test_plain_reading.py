"""Tests that reading a SQLite history without SQLAlchemy gives the same results, and that unusual cases still
get clear errors.
"""

from __future__ import annotations

import sqlite3
from contextlib import closing
from pathlib import Path

import pytest
from history_builder import RENAMED, evidence_of, opened, variant, written

from meshkit_chaos.errors import HistoryProblem
from meshkit_chaos.history.data_model import ResultQuery
from meshkit_chaos.history.project_history import read_history
from meshkit_chaos.history.schema_info import OPTIONAL_TABLE_NAMES
from meshkit_chaos.history.sqlite_reader import ReadOnlyHistory


@pytest.fixture
def place(tmp_path: Path) -> Path:
    folder = tmp_path / "100% ü?mode=memory#1"
    with opened(folder) as history:
        history.add(written(variant(evidence_of(RENAMED), 0), tmp_path / "first"))
    return folder


def answers(reader) -> tuple[object, ...]:
    names = list(reader.bundles())
    return (
        reader.results(ResultQuery()),
        reader.known(),
        reader.invocations(since=1),
        reader.outlines(),
        reader.simulated(names),
    )


def altered(place: Path, script: str) -> None:
    with closing(sqlite3.connect(place / "index.sqlite")) as connection:
        connection.executescript(script)


@pytest.mark.parametrize("missing", [(), OPTIONAL_TABLE_NAMES])
def test_it_answers_the_same_and_leaves_no_file(place: Path, missing: tuple[str, ...]) -> None:
    """The results are the same, even without the optional tables and in a directory whose name has special URI characters."""
    altered(place, "".join(f"DROP TABLE {table};" for table in missing))
    files = sorted(place.iterdir())
    with read_history(str(place), artifacts=None) as plain:
        assert isinstance(plain, ReadOnlyHistory)
        found = answers(plain)
    assert sorted(place.iterdir()) == files
    with opened(place) as history:
        assert found == answers(history)
    assert all(found)


def test_a_writer_is_not_held_up_and_not_half_seen(place: Path, tmp_path: Path) -> None:
    """A reader sees one snapshot while a writer continues, and the next reader sees what is still in the write-ahead log."""
    with opened(place) as history:
        with read_history(str(place), artifacts=None) as plain:
            history.add(written(variant(evidence_of(), 1), tmp_path / "second"))
            assert len(plain.invocations()) == 1
        with read_history(str(place), artifacts=None) as plain:
            assert len(plain.invocations()) == 2


@pytest.mark.parametrize(
    ("script", "told"),
    [("UPDATE alembic_version SET version_num = '9999'", "has schema version 9999"), ("DROP TABLE runs", "runs")],
)
def test_an_index_that_cannot_be_read_is_told(place: Path, script: str, told: str) -> None:
    """An unreadable index raises ``HistoryProblem``, whether the problem shows on opening or only on a query."""
    altered(place, script)
    with pytest.raises(HistoryProblem, match=told), read_history(str(place), artifacts=None) as plain:
        answers(plain)


def test_no_history_is_begun_by_looking(tmp_path: Path) -> None:
    """Reading creates no index, because an empty one would turn "there is no history" into "nothing was tested"."""
    with pytest.raises(HistoryProblem, match="there is no history"), read_history(str(tmp_path), artifacts=None):
        pass
    assert not list(tmp_path.iterdir())
