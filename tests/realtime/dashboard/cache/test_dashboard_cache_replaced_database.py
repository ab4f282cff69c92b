"""Tests for the cache when the database is restored, replaced, a replica, or missing its triggers."""

import contextlib
import sqlite3
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
import sqlalchemy as sa

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.base.errors import HistoryProblem
from meshkit_chaos.history.index import writes
from meshkit_chaos.history.index.database import Database
from meshkit_chaos.history.index.tables import results
from meshkit_chaos.history.opening import open_history_at
from tests.support.dashboard.cache_harness import (
    CHANGE_SEQUENCE,
    CacheHarness,
    HistoryChange,
    build_ingested_invocation,
    open_cache_harness,
    run_cacheable_queries,
)
from tests.support.gate.gate_builders import NOW
from tests.support.history.history_builder import open_test_history
from tests.support.history.postgres_server import (
    create_database,
    find_postgres_bin,
    run_postgres,
    run_standby,
    wait_for_replica,
)


@contextlib.contextmanager
def open_new_harness(folder: Path) -> Iterator[CacheHarness]:
    """Create an empty history in ``folder`` and yield a cache harness for it."""
    with open_test_history(folder), open_cache_harness(str(folder), folder) as held:
        yield held


def copy_database(source: Database, target: Path) -> None:
    """Copy a database into an existing file in place, as SQLite's backup and ``.restore`` do."""
    with sqlite3.connect(source.name) as taken, sqlite3.connect(target) as given:
        taken.backup(given)
    taken.close()
    given.close()


def test_restored_copy_with_new_results_is_reloaded(tmp_path: Path) -> None:
    """Change numbers continue from the restored copy, so they cannot show what the copy lacks. The cache must reload."""
    with open_new_harness(tmp_path / "h") as held:
        held.do(HistoryChange("ingest", 4, ("pass", "pass", "pass")))
        with open_test_history(tmp_path / "copy") as copy:
            copy_database(held.reading, Path(copy.database.name))
            held.do(HistoryChange("ingest", 2, ("pass", "fail", "pass")))
            assert run_cacheable_queries(held.kept) == run_cacheable_queries(held.plain)
            copy_database(copy.database, Path(held.reading.name))
        held.do(HistoryChange("ingest", 7, ("fail", "pass", "pass")))
        held.do(HistoryChange("ingest", 1, ("pass", "pass", "fail")))
        assert run_cacheable_queries(held.kept) == run_cacheable_queries(held.plain)
        assert [one.invocation for one in held.kept.newest(9)] == ["I1", "I4", "I7"]


@pytest.mark.parametrize("asked", [True, False])
def test_replaced_history_directory_is_picked_up(tmp_path: Path, asked: bool) -> None:
    """After the directory is moved away and recreated, a reader that holds the old file open must switch to the new one."""
    place, other = tmp_path / "h", tmp_path / "other"
    with open_new_harness(place) as held:
        held.do(HistoryChange("ingest", 4, ("pass", "pass", "pass")))
        assert not asked or len(held.kept.newest(9)) == 1
        with open_new_harness(other) as made:
            made.do(HistoryChange("ingest", 2, ("fail", "fail", "fail")))
            made.do(HistoryChange("ingest", 3, ("fail", "fail", "fail")))
        place.rename(tmp_path / "away")
        other.rename(place)
        assert [one.invocation for one in held.kept.newest(9)] == ["I2", "I3"]
        assert run_cacheable_queries(held.kept) == run_cacheable_queries(held.plain)
        with open_cache_harness(str(place), place) as more:
            more.do(HistoryChange("ingest", 5, ("pass", "pass", "pass")))
        assert [one.invocation for one in held.kept.newest(9)] == ["I2", "I3", "I5"]
        assert run_cacheable_queries(held.kept) == run_cacheable_queries(held.plain)


def test_deleted_database_is_reported_and_not_recreated(tmp_path: Path, golden) -> None:
    """A deleted database file raises an error, because the cached results would describe a history that no longer exists."""
    with open_new_harness(tmp_path / "h") as held:
        held.do(HistoryChange("ingest", 4, ("pass", "pass", "pass")))
        assert len(held.kept.newest(9)) == 1
        Path(held.reading.name).unlink()
        with pytest.raises(HistoryProblem) as raised:
            held.kept.newest(9)
        assert str(raised.value) == golden
        assert not Path(held.reading.name).exists()


def test_missing_trigger_invalidates_whole_cache(location: str, tmp_path: Path) -> None:
    """The cache stays correct without triggers, which a migration or a tool that recreates a table can drop."""
    with open_cache_harness(location, tmp_path) as held:
        held.do(CHANGE_SEQUENCE[0])
        assert run_cacheable_queries(held.kept) == run_cacheable_queries(held.plain)
        with held.writer.writing() as connection:
            name = "note_result_changed" if held.writer.is_sqlite else "note_result ON results"
            connection.exec_driver_sql(f"DROP TRIGGER {name}")
        for verdict in ("fail", "pass", "inconclusive"):
            with held.writer.writing() as connection:
                connection.execute(sa.update(results).values(verdict=verdict))
            assert run_cacheable_queries(held.kept) == run_cacheable_queries(held.plain)
            assert held.kept.known()[0].verdict == verdict


@pytest.mark.parametrize("whole", [True, False], ids=["one-transaction", "step-by-step"])
def test_restored_dump_is_reloaded(tmp_path: Path, whole: bool) -> None:
    """A restored dump is reloaded, although all its change records are older than the last query."""
    with create_database() as url, open_cache_harness(url, tmp_path) as held:
        held.do(CHANGE_SEQUENCE[0])
        dump = subprocess.run([find_postgres_bin() / "pg_dump", "--clean", url], check=True, capture_output=True).stdout
        held.do(HistoryChange("ingest", 2, ("pass", "fail", "pass")))
        held.do(HistoryChange("ingest", 4, ("fail", "fail", "fail")))
        assert run_cacheable_queries(held.kept) == run_cacheable_queries(held.plain)
        psql = [find_postgres_bin() / "psql", "--quiet", "--set", "ON_ERROR_STOP=1", url]
        subprocess.run([*psql, *(["-1"] if whole else [])], input=dump, check=True, capture_output=True)
        assert run_cacheable_queries(held.kept) == run_cacheable_queries(held.plain)
        assert len(held.kept.newest(9)) == 1
        held.do(CHANGE_SEQUENCE[3])
        assert run_cacheable_queries(held.kept) == run_cacheable_queries(held.plain)


def test_truncated_tables_are_reloaded(tmp_path: Path) -> None:
    """The cache notices a truncated table, although PostgreSQL's TRUNCATE fires no row triggers."""
    with create_database() as url, open_cache_harness(url, tmp_path) as held:
        held.do(CHANGE_SEQUENCE[0])
        assert len(held.kept.newest(9)) == 1
        with held.writer.writing() as connection:
            connection.exec_driver_sql("TRUNCATE invocations CASCADE")
        assert run_cacheable_queries(held.kept) == run_cacheable_queries(held.plain)
        assert held.kept.newest(9) == ()


def test_replica_shows_commits_while_older_transaction_is_open(tmp_path: Path) -> None:
    """The cache follows a replica, whose snapshots list no transactions in progress and do not change when one ends."""
    with (
        run_postgres() as url,
        run_standby(url) as copy,
        open_history_at(url, ManualClock(wall_ns=NOW), artifacts=str(tmp_path / "a")) as history,
    ):
        wait_for_replica(url, copy)
        with (
            open_history_at(copy, ManualClock(wall_ns=NOW), artifacts=str(tmp_path / "a")) as replica,
            open_cache_harness(url, tmp_path) as more,
        ):
            held = CacheHarness(history.database, replica.database)
            with history.database.writing() as old:
                writes.put_invocation(old, *build_ingested_invocation(CHANGE_SEQUENCE[0]), bundle="b")
                with more.writer.writing() as younger:
                    writes.put_invocation(younger, *build_ingested_invocation(CHANGE_SEQUENCE[1]), bundle="b")
                    with more.reading.writing() as youngest:
                        writes.put_invocation(youngest, *build_ingested_invocation(CHANGE_SEQUENCE[3]), bundle="b")
                    wait_for_replica(url, copy)
                    assert run_cacheable_queries(held.kept) == run_cacheable_queries(held.plain)
                    assert [one.invocation for one in held.kept.newest(9)] == ["I7"]
                wait_for_replica(url, copy)
                assert run_cacheable_queries(held.kept) == run_cacheable_queries(held.plain)
                assert [one.invocation for one in held.kept.newest(9)] == ["I2", "I7"]
            wait_for_replica(url, copy)
            assert run_cacheable_queries(held.kept) == run_cacheable_queries(held.plain)
            assert [one.invocation for one in held.kept.newest(9)] == ["I2", "I4", "I7"]


GRANT_STATEMENTS = (
    "CREATE ROLE looker LOGIN",
    "GRANT SELECT ON ALL TABLES IN SCHEMA public TO looker",
    "CREATE ROLE taker LOGIN",
    "GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO taker",
    "GRANT USAGE ON ALL SEQUENCES IN SCHEMA public TO taker",
)


def test_change_tracking_works_with_minimal_privileges(tmp_path: Path) -> None:
    """Change tracking works for a writer that cannot create tables and for a reader that can only select."""
    with create_database() as url, open_cache_harness(url, tmp_path) as owned, contextlib.ExitStack() as stack:
        with owned.writer.writing() as connection:
            for statement in GRANT_STATEMENTS:
                connection.exec_driver_sql(statement)
        taker, looker = (
            stack.enter_context(
                open_history_at(url.replace("chaos@", f"{name}@"), ManualClock(wall_ns=NOW), artifacts=str(tmp_path))
            )
            for name in ("taker", "looker")
        )
        looker.database.make_read_only()
        held = CacheHarness(taker.database, looker.database)
        for act in CHANGE_SEQUENCE:
            held.do(act)
            assert run_cacheable_queries(held.kept) == run_cacheable_queries(held.plain)


def test_cache_sees_rows_from_logical_replication(tmp_path: Path) -> None:
    """The cache sees rows from a subscription, although they carry another server's transaction ids and fire no trigger."""
    with create_database() as url, open_cache_harness(url, tmp_path) as held:
        held.do(CHANGE_SEQUENCE[0])
        assert len(held.kept.newest(9)) == 1
        with held.writer.writing() as connection:
            connection.exec_driver_sql("SET LOCAL allow_system_table_mods = on")
            connection.exec_driver_sql("INSERT INTO pg_subscription_rel VALUES (1, 'invocations'::regclass, 'r', NULL)")
        for act in CHANGE_SEQUENCE[1:4]:
            with held.writer.writing() as connection:
                connection.exec_driver_sql("SET LOCAL session_replication_role = replica")
                if act.what == "ingest":
                    writes.put_invocation(connection, *build_ingested_invocation(act), bundle="b")
            assert run_cacheable_queries(held.kept) == run_cacheable_queries(held.plain)
