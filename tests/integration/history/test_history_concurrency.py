"""Tests that concurrent writers to one SQLite history lose nothing, duplicate nothing and leave nothing half written."""

import sqlite3
import threading
from contextlib import closing
from pathlib import Path
from typing import NoReturn

import pytest
from sqlalchemy import event

from meshkit_chaos.base.errors import HistoryProblem
from meshkit_chaos.history.importing.evaluation import EvaluatedBundle, evaluate_evidence
from meshkit_chaos.history.index import database, writes
from meshkit_chaos.history.store import History
from tests.support.history.concurrency_checks import check_concurrent_imports, check_killed_writers, check_lease_exclusivity
from tests.support.history.history_builder import all_results, evidence_of, open_test_history


def test_concurrent_writers_store_each_invocation_once(tmp_path: Path) -> None:
    """With many writers in several processes, every invocation is stored exactly once."""
    check_concurrent_imports(str(tmp_path / "h"), tmp_path)


def test_killed_writers_leave_a_consistent_index(tmp_path: Path) -> None:
    """SIGKILL at any point leaves no partly written invocation in the index."""
    check_killed_writers(str(tmp_path / "h"), tmp_path, kills=8)


def test_a_lease_has_one_holder(tmp_path: Path) -> None:
    """Of many concurrent contenders, only one holds the lease at a time, and fencing tokens only increase."""
    check_lease_exclusivity(str(tmp_path / "h"), tmp_path / "artifacts")


def write_then_fail(history: History, state: EvaluatedBundle) -> NoReturn:
    """Write an invocation and raise an error before the transaction commits."""
    with history.database.writing() as connection:
        writes.put_invocation(connection, state.invocation, state.scenarios, bundle=state.bundle)
        raise HistoryProblem("power cut")


def test_failed_transaction_leaves_nothing(tmp_path: Path) -> None:
    """An error in the middle of writing an invocation rolls back all of it."""
    with open_test_history(tmp_path / "h") as history:
        state = evaluate_evidence(evidence_of())
        with pytest.raises(HistoryProblem, match="power"):
            write_then_fail(history, state)
        assert all_results(history) == ()
        assert history.invocations() == ()


def test_opening_a_new_file_waits_for_another_writer(tmp_path: Path) -> None:
    """SQLite refuses at once to switch a locked file to WAL mode, as when several processes create a history together."""
    with closing(sqlite3.connect(tmp_path / "index", isolation_level=None, check_same_thread=False)) as other:
        other.execute("BEGIN IMMEDIATE")
        release = threading.Timer(0.3, other.rollback)
        release.start()
        with closing(database.open_sqlite(tmp_path / "index")) as opened, opened.reading() as connection:
            assert connection.exec_driver_sql("PRAGMA journal_mode").scalar() == "wal"
        release.join()


def test_a_writer_waits_while_others_commit(tmp_path: Path, monkeypatch) -> None:
    """A writer that misses its turn for a whole timeout waits again if others committed, and gives up if they did not."""
    monkeypatch.setattr(database, "_BUSY_TIMEOUT_MS", 20)
    path, turns = tmp_path / "index", []
    with closing(database.open_sqlite(path)) as opened, closing(sqlite3.connect(path, isolation_level=None)) as other:

        def take_turn(_connection, _cursor, statement, *_):
            if statement == "BEGIN IMMEDIATE" and len(turns) < 4:
                turns.append(statement)
                other.execute(f"CREATE TABLE turn_{len(turns)} (x)")
                other.execute("COMMIT")
                if len(turns) < 4:
                    other.execute("BEGIN IMMEDIATE")

        other.execute("BEGIN IMMEDIATE")
        with pytest.raises(HistoryProblem, match="locked"), opened.writing():
            pass
        event.listen(opened._engine, "before_cursor_execute", take_turn)
        with opened.writing() as connection:
            assert connection.exec_driver_sql("SELECT count(*) FROM turn_4").scalar() == 0
