"""Tests that a history in a real PostgreSQL behaves like one in SQLite, also with concurrent and killed writers."""

from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import closing
from pathlib import Path

import pytest
import sqlalchemy as sa
from msgspec import structs

from meshkit_chaos.base.clock import ManualClock, SystemClock
from meshkit_chaos.base.errors import HistoryProblem, UsageError
from meshkit_chaos.history.files.marks import Mark
from meshkit_chaos.history.importing.evaluation import evaluate_evidence
from meshkit_chaos.history.index import writes
from meshkit_chaos.history.index.database import open_postgres
from meshkit_chaos.history.index.reader import load_invocation
from meshkit_chaos.history.index.version import index_version
from meshkit_chaos.history.model import ResultQuery
from meshkit_chaos.history.opening import open_history_at
from meshkit_chaos.history.store import index_record
from tests.support.history.concurrency_checks import check_concurrent_imports, check_killed_writers, check_lease_exclusivity
from tests.support.history.history_builder import (
    RENAMED,
    SCENARIOS,
    START,
    all_results,
    downgrade_schema,
    evidence_of,
    make_variant,
    open_test_history,
    schema_differences,
    simulate_crash,
    write_results_dir,
)
from tests.support.history.postgres_server import create_database


@pytest.fixture
def location() -> Iterator[str]:
    with create_database() as url:
        yield url


def test_migrations_match_the_table_definitions(location: str) -> None:
    """In PostgreSQL too, the migrations produce exactly the defined tables."""
    database = open_postgres(location)
    assert schema_differences(database) == []
    assert index_version(database) != database.state(), "the triggers record the changes"
    database.close()


def test_postgresql_and_sqlite_give_the_same_results(location: str, tmp_path: Path) -> None:
    """After the same imports, updates and marks, queries return the same results as in SQLite."""
    whole = evidence_of()
    states = (
        simulate_crash(whole),
        whole,
        simulate_crash(whole),
        *(make_variant(whole, number, subject=str(number)) for number in range(3)),
    )
    outs = [write_results_dir(state, tmp_path / f"out-{number}") for number, state in enumerate(states)]
    clock = ManualClock(wall_ns=START)
    queries = (
        ResultQuery(), ResultQuery(invalidated=True), ResultQuery(newest=1),
        ResultQuery(scenarios=("leader-killed",), newest=2), ResultQuery(scenarios=SCENARIOS),
        ResultQuery(subject={"version": "1"}), ResultQuery(verdicts=("pass",), since=START),
        ResultQuery(before=START + 2 * 10**9),
    )  # fmt: skip
    with (
        open_history_at(location, clock, artifacts=str(tmp_path / "artifacts")) as postgres,
        open_test_history(tmp_path / "h") as sqlite,
    ):
        for history in (postgres, sqlite):
            assert [history.add(out).status for out in outs] == ["new", "grew", "older", "new", "new", "new"]
            history.mark(
                all_results(sqlite if history is sqlite else postgres)[0].runs[0].run, counts=False, reason="x", by="y"
            )
        assert [postgres.results(query) for query in queries] == [sqlite.results(query) for query in queries]
        assert postgres.known() == sqlite.known()
        assert postgres.invocations() == sqlite.invocations()


def test_connection_closed_by_the_server_is_replaced(location: str) -> None:
    """A connection that the server has terminated is replaced without an error, even if it worked a moment ago."""
    with closing(open_postgres(location)) as database, closing(open_postgres(location)) as other:
        with database.reading() as connection:
            ended = connection.exec_driver_sql("SELECT pg_backend_pid()").scalar()
        with other.reading() as connection:
            assert connection.exec_driver_sql("SELECT pg_terminate_backend(%s, 60000)", (ended,)).scalar()
        with database.reading() as connection:
            assert connection.exec_driver_sql("SELECT pg_backend_pid()").scalar() != ended


def test_unusual_values_round_trip_and_roll_back(location: str) -> None:
    """Unusual text and numbers are stored unchanged, and a read without a snapshot does not leave autocommit on."""
    state = evaluate_evidence(evidence_of())
    odd = [structs.replace(one, title="\"\\u0000' %s :name\n\x01😀", owner="null", at=2**63 - 1) for one in state.scenarios]
    with open_history_at(location, SystemClock()) as history:
        with history.database.reading(snapshot=False) as connection:
            assert writes.bundle_of(connection, state.invocation.invocation) is None
        with history.database.writing() as connection:
            writes.put_invocation(connection, state.invocation, odd, bundle="b")
            assert load_invocation(connection, state.invocation.invocation) == (state.invocation, tuple(odd))
            connection.rollback()
        assert history.invocations() == ()


def test_concurrent_writers_store_each_invocation_once(location: str, tmp_path: Path) -> None:
    """With many writers, of which the first also run the migrations, every invocation is stored exactly once."""
    check_concurrent_imports(location, tmp_path)


def test_killed_writers_leave_a_consistent_index(location: str, tmp_path: Path) -> None:
    """SIGKILL at any point leaves no partly written invocation in the index."""
    check_killed_writers(location, tmp_path, kills=5)


def test_a_lease_has_one_holder(location: str, tmp_path: Path) -> None:
    """Of many concurrent contenders, only one holds the lease at a time, and fencing tokens only increase."""
    check_lease_exclusivity(location, tmp_path)


def test_invalidation_survives_a_concurrent_update(location: str, tmp_path: Path) -> None:
    """A run that is invalidated while its invocation is rewritten stays invalidated, and nothing deadlocks."""
    whole = evidence_of()
    with (
        open_history_at(location, SystemClock(), artifacts=str(tmp_path / "artifacts")) as history,
        ThreadPoolExecutor() as pool,
    ):
        history.add(write_results_dir(simulate_crash(whole), tmp_path / "before"))
        run = all_results(history)[0].runs[0].run
        marks: list[Future[Mark]] = []

        def mark_meanwhile(*_: object) -> None:
            marks.append(pool.submit(history.mark, run, counts=False, reason="wrong build", by="sre"))
            wait({marks[0]}, timeout=1)  # until it blocks on our lock or finishes

        with history.database.writing() as connection:
            record = evaluate_evidence(whole).record
            writes.lock_invocation(connection, record.invocation.invocation)
            index_record(connection, record)
            mark_meanwhile()
        assert marks[0].result(timeout=300).run == run
        assert history.add(write_results_dir(whole, tmp_path / "again")).status == "known"
        assert [one.invalidated for result in all_results(history) for one in result.runs if one.run == run] == ["wrong build"]


def test_import_requires_an_artifacts_location(location: str, tmp_path: Path) -> None:
    """Reading needs only the database, but an import fails with a clear error if no artifacts location is given."""
    with open_history_at(location, SystemClock()) as history:
        assert history.invocations() == ()
        with pytest.raises(UsageError, match="needs a separate location for its evidence bundles"):
            history.add(write_results_dir(evidence_of(), tmp_path / "out"))


def test_newer_schema_is_rejected(location: str) -> None:
    """A database with a newer schema version is rejected, as it is in SQLite."""
    database = open_postgres(location)
    with database.writing() as connection:
        connection.execute(sa.text("UPDATE alembic_version SET version_num = '9999'"))
    database.close()
    with pytest.raises(HistoryProblem, match="has schema version 9999"):
        open_postgres(location)


def test_only_the_owner_migrates_an_older_index(location: str, tmp_path: Path) -> None:
    """A user who cannot create tables gets a hint, and can use the new tables once the owner has opened the history."""
    own = open_postgres(location)
    with own.writing() as connection:
        downgrade_schema(connection)
        for statement in (
            "DROP ROLE IF EXISTS few", "CREATE ROLE few LOGIN", "REVOKE CREATE ON SCHEMA public FROM PUBLIC",
            "GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO few",
            "GRANT USAGE ON ALL SEQUENCES IN SCHEMA public TO few",
        ):  # fmt: skip
            connection.exec_driver_sql(statement)
    unprivileged = location.replace("chaos@", "few@")
    with pytest.raises(HistoryProblem, match="this user may not upgrade it"):
        open_postgres(unprivileged)
    open_postgres(location).close()
    with open_history_at(unprivileged, SystemClock(), artifacts=str(tmp_path / "artifacts")) as history:
        history.add(write_results_dir(evidence_of(RENAMED), tmp_path / "out"))
        assert [result.was for result in all_results(history)] == ["leader-crashed"]
    with own.writing() as connection:
        connection.exec_driver_sql("DROP OWNED BY few")
        connection.exec_driver_sql("DROP ROLE few")
    own.close()
