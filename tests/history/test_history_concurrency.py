"""Tests that concurrent writers to one SQLite history lose nothing, duplicate nothing and leave nothing half written."""

from __future__ import annotations

from pathlib import Path
from typing import NoReturn

import pytest
from concurrency_checks import check_concurrent_imports, check_killed_writers, check_lease_exclusivity
from history_builder import all_results, evidence_of, open_test_history

from meshkit_chaos.errors import HistoryProblem
from meshkit_chaos.history import index_locks_and_writes
from meshkit_chaos.history.result_import_and_storage import EvaluatedBundle, History, evaluate_evidence


@pytest.mark.slow
def test_concurrent_writers_store_each_invocation_once(tmp_path: Path) -> None:
    """With 200 writers in 8 processes, every invocation is stored exactly once."""
    check_concurrent_imports(str(tmp_path / "h"), tmp_path)


@pytest.mark.slow
def test_killed_writers_leave_a_consistent_index(tmp_path: Path) -> None:
    """SIGKILL at any point leaves no partly written invocation in the index."""
    check_killed_writers(str(tmp_path / "h"), tmp_path, kills=8)


def test_a_lease_has_one_holder(tmp_path: Path) -> None:
    """Of many concurrent contenders, only one holds the lease at a time, and fencing tokens only increase."""
    check_lease_exclusivity(str(tmp_path / "h"), tmp_path / "artifacts")


def write_then_fail(history: History, state: EvaluatedBundle) -> NoReturn:
    """Write an invocation and raise an error before the transaction commits."""
    with history.database.writing() as connection:
        index_locks_and_writes.put_invocation(connection, state.invocation, state.scenarios, bundle=state.bundle)
        raise HistoryProblem("power cut")


def test_failed_transaction_leaves_nothing(tmp_path: Path) -> None:
    """An error in the middle of writing an invocation rolls back all of it."""
    with open_test_history(tmp_path / "h") as history:
        state = evaluate_evidence(evidence_of())
        with pytest.raises(HistoryProblem, match="power"):
            write_then_fail(history, state)
        assert all_results(history) == ()
        assert history.invocations() == ()
