"""Tests of the history database: migrations, compatibility with other versions, and helpful errors."""

import sqlite3
import sys
from contextlib import closing
from pathlib import Path

import pytest
from alembic.config import Config
from alembic.script import ScriptDirectory
from msgspec import structs
from sqlalchemy import select

import meshkit_chaos.history
from meshkit_chaos.base.errors import HistoryProblem
from meshkit_chaos.history.index.database import SCHEMA_VERSION, Database, open_postgres, open_sqlite
from meshkit_chaos.history.index.tables import rates
from meshkit_chaos.history.maintenance.verification import rebuild_index, verify_history
from meshkit_chaos.history.model import PastScenario, RunContext
from meshkit_chaos.history.store import History
from tests.support.history.history_builder import (
    RENAMED,
    all_results,
    downgrade_schema,
    evidence_of,
    make_variant,
    open_test_history,
    prune_as_an_earlier_release,
    schema_differences,
    write_results_dir,
)


@pytest.mark.parametrize("migrated", [True, False])
def test_migrations_match_the_table_definitions(tmp_path: Path, *, migrated: bool) -> None:
    """A migrated or newly created database matches the table definitions, and ``SCHEMA_VERSION`` is the newest migration."""
    if migrated:  # an empty version table forces all migrations to run
        with closing(sqlite3.connect(tmp_path / "index.sqlite")) as connection, connection:
            connection.execute("CREATE TABLE alembic_version (version_num VARCHAR(32) NOT NULL PRIMARY KEY)")
    database = open_sqlite(tmp_path / "index.sqlite")
    assert schema_differences(database) == []
    with database.reading() as connection:
        assert connection.exec_driver_sql("SELECT version_num FROM alembic_version").scalars().all() == [SCHEMA_VERSION]
    database.close()
    config = Config()
    config.set_main_option("script_location", str(Path(str(meshkit_chaos.history.__file__)).with_name("index") / "migrations"))
    assert ScriptDirectory.from_config(config).get_current_head() == SCHEMA_VERSION


def add_two_failures_and_prune_one(history: History, folder: Path) -> None:
    """Import two failures of a renamed scenario, and prune one of them."""
    for number in range(2):
        history.add(write_results_dir(make_variant(evidence_of(RENAMED), number), folder / f"out-{number}"))
    prune_as_an_earlier_release(history, history.invocations()[0].invocation)


def without_details(result: PastScenario) -> PastScenario:
    return structs.replace(result, context=RunContext(), runs=tuple(structs.replace(run, details=None) for run in result.runs))


def test_older_index_is_migrated_on_open(tmp_path: Path) -> None:
    """An older index gets the missing tables and keeps its data. The new tables stay empty until a rebuild."""
    with open_test_history(tmp_path / "h") as history:
        add_two_failures_and_prune_one(history, tmp_path)
        (before,) = all_results(history)
        with history.database.writing() as connection:
            downgrade_schema(connection)
    with open_test_history(tmp_path / "h") as history:
        assert all_results(history) == (structs.replace(without_details(before), was=""),)
        assert history.pruned_failures() == ()
        assert verify_history(history).problems == ()
        assert schema_differences(history.database) == []
        assert rebuild_index(history).problems == ()
        assert all_results(history) == (before,)


def test_unknown_older_schema_is_rejected(tmp_path: Path) -> None:
    """An index of a development build has no migration, and must be rebuilt."""
    open_sqlite(tmp_path / "index.sqlite").close()
    with closing(sqlite3.connect(tmp_path / "index.sqlite")) as connection, connection:
        connection.execute("UPDATE alembic_version SET version_num = '0005'")
    with pytest.raises(HistoryProblem) as raised:
        open_sqlite(tmp_path / "index.sqlite")
    assert "history rebuild" in raised.value.hint


def test_newer_schema_is_rejected(tmp_path: Path, golden) -> None:
    """A database that a newer version wrote is rejected with a hint to upgrade."""
    path = tmp_path / "index.sqlite"
    open_sqlite(path).close()
    with closing(sqlite3.connect(path)) as connection, connection:
        connection.execute("UPDATE alembic_version SET version_num = '9999'")
    with pytest.raises(HistoryProblem) as raised:
        open_sqlite(path)
    assert str(raised.value) == golden
    assert "newer meshkit-chaos" in raised.value.hint


@pytest.mark.parametrize("content", [b"no database at all" * 100, b"SQLite format 3\0" + b"x" * 500])
def test_file_that_is_not_a_database_is_rejected(tmp_path: Path, content: bytes, golden) -> None:
    """A file that is not a valid SQLite database gives an error that says what to do."""
    (tmp_path / "index.sqlite").write_bytes(content)
    with pytest.raises(HistoryProblem) as raised:
        open_sqlite(tmp_path / "index.sqlite")
    assert str(raised.value) == golden


def test_sqlite_connections_use_durable_settings(tmp_path: Path) -> None:
    """Every connection has the write-ahead log, full sync, foreign keys and a busy timeout enabled."""
    with open_test_history(tmp_path) as history, history.database.reading() as connection:
        pragmas = {
            name: connection.exec_driver_sql(f"PRAGMA {name}").scalar()
            for name in ("journal_mode", "synchronous", "foreign_keys", "busy_timeout")
        }
    assert pragmas == {"journal_mode": "wal", "synchronous": 2, "foreign_keys": 1, "busy_timeout": 60_000}


def test_readers_do_not_wait_for_a_writer(tmp_path: Path) -> None:
    """During a write transaction, another connection can read the previous state."""
    with open_test_history(tmp_path / "h") as history, open_test_history(tmp_path / "h") as other:
        history.add(write_results_dir(evidence_of(), tmp_path / "out"))
        with history.database.writing() as connection:
            connection.exec_driver_sql("DELETE FROM invocations")
            assert len(all_results(other)) == 1
            connection.rollback()


def test_the_missing_driver_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    """Without psycopg, opening a PostgreSQL history fails with a hint that names the extra to install."""
    monkeypatch.setitem(sys.modules, "psycopg", None)
    with pytest.raises(HistoryProblem) as raised:
        open_postgres("postgresql://localhost/x")
    assert "meshkit-chaos[postgres]" in raised.value.hint


def test_connection_error_shows_the_url_without_the_password(golden) -> None:
    """The error for an unreachable server contains its address, with the password masked."""
    with pytest.raises(HistoryProblem) as raised:
        open_postgres("postgresql://jo:hunter2@127.0.0.1:1/x?connect_timeout=2")
    assert str(raised.value) == golden
    assert "hunter2" not in str(raised.value)
    assert "postgresql://jo:***@127.0.0.1:1" in str(raised.value)


def insert_marker_row(path: Path, channel: str) -> None:
    """Open the database at ``path`` and insert one row that identifies it."""
    with closing(open_sqlite(path)) as database, database.writing() as connection:
        connection.execute(rates.insert().values(bucket=channel, tokens="", at=0, closed_until=0))


def marker_rows(database: Database) -> list[str]:
    with database.reading() as connection:
        return list(connection.execute(select(rates.c.bucket)).scalars())


def test_replaced_database_file_is_reopened(tmp_path: Path) -> None:
    """If a backup replaces the index file while it is open, readers see the backup's content."""
    insert_marker_row(tmp_path / "index.sqlite", "before")
    insert_marker_row(tmp_path / "backup.sqlite", "after")
    with closing(open_sqlite(tmp_path / "index.sqlite")) as database:
        state = database.state()
        assert marker_rows(database) == ["before"]
        (tmp_path / "backup.sqlite").replace(tmp_path / "index.sqlite")
        assert database.state() != state
        assert marker_rows(database) == ["after"]


def test_missing_database_file_is_an_error_and_not_recreated(tmp_path: Path, golden) -> None:
    """A vanished index is an error, because an empty replacement would look as if nothing had ever failed."""
    path = tmp_path / "index.sqlite"
    insert_marker_row(path, "before")
    with closing(open_sqlite(path)) as database:
        database.state()
        path.rename(tmp_path / "elsewhere.sqlite")
        with pytest.raises(HistoryProblem) as raised:
            database.state()
        assert str(raised.value) == golden
        assert not path.exists()
        (tmp_path / "elsewhere.sqlite").rename(path)
        database.state()
        assert marker_rows(database) == ["before"]
