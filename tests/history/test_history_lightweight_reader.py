"""Tests that reading a SQLite history without SQLAlchemy gives the same results, and that unusual cases still
get clear errors.
"""

from __future__ import annotations

import sqlite3
from contextlib import closing
from pathlib import Path

import pytest
from history_builder import RENAMED, evidence_of, make_variant, open_test_history, write_results_dir

from meshkit_chaos.errors import HistoryProblem
from meshkit_chaos.history.data_model import ResultQuery
from meshkit_chaos.history.project_store_opener import read_history
from meshkit_chaos.history.schema_compatibility_checks import OPTIONAL_TABLE_NAMES
from meshkit_chaos.history.sqlite_reader import ReadOnlyHistory


@pytest.fixture
def place(tmp_path: Path) -> Path:
    folder = tmp_path / "100% ü?mode=memory#1"
    with open_test_history(folder) as history:
        history.add(write_results_dir(make_variant(evidence_of(RENAMED), 0), tmp_path / "first"))
    return folder


def query_everything(reader) -> tuple[object, ...]:
    names = list(reader.bundles())
    return (
        reader.results(ResultQuery()),
        reader.known(),
        reader.invocations(since=1),
        reader.simulated(names),
    )


def run_sql_script(place: Path, script: str) -> None:
    with closing(sqlite3.connect(place / "index.sqlite")) as connection:
        connection.executescript(script)


@pytest.mark.parametrize("missing", [(), OPTIONAL_TABLE_NAMES])
def test_reader_gives_the_same_results_and_leaves_no_files(place: Path, missing: tuple[str, ...]) -> None:
    """The results are the same, even without the optional tables and in a directory whose name has special URI characters."""
    run_sql_script(place, "".join(f"DROP TABLE {table};" for table in missing))
    files = sorted(place.iterdir())
    with read_history(str(place), artifacts=None) as plain:
        assert isinstance(plain, ReadOnlyHistory)
        found = query_everything(plain)
    assert sorted(place.iterdir()) == files
    with open_test_history(place) as history:
        assert found == query_everything(history)
    assert all(found)


def test_reader_sees_a_snapshot_and_does_not_block_writers(place: Path, tmp_path: Path) -> None:
    """A reader sees one snapshot while a writer continues, and the next reader sees what is still in the write-ahead log."""
    with open_test_history(place) as history:
        with read_history(str(place), artifacts=None) as plain:
            history.add(write_results_dir(make_variant(evidence_of(), 1), tmp_path / "second"))
            assert len(plain.invocations()) == 1
        with read_history(str(place), artifacts=None) as plain:
            assert len(plain.invocations()) == 2


@pytest.mark.parametrize(
    ("script", "told"),
    [("UPDATE alembic_version SET version_num = '9999'", "has schema version 9999"), ("DROP TABLE runs", "runs")],
)
def test_unreadable_index_is_reported(place: Path, script: str, told: str) -> None:
    """An unreadable index raises ``HistoryProblem``, whether the problem shows on opening or only on a query."""
    run_sql_script(place, script)
    with pytest.raises(HistoryProblem, match=told), read_history(str(place), artifacts=None) as plain:
        query_everything(plain)


def test_reading_does_not_create_a_history(tmp_path: Path) -> None:
    """Reading creates no index, because an empty one would turn "there is no history" into "nothing was tested"."""
    with pytest.raises(HistoryProblem, match="there is no history"), read_history(str(tmp_path), artifacts=None):
        pass
    assert not list(tmp_path.iterdir())
