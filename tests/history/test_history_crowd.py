"""Tests that concurrent writers to one SQLite history lose nothing, duplicate nothing and leave nothing half written."""

from __future__ import annotations

from pathlib import Path
from typing import NoReturn

import pytest
from crowd_laws import killed_writers_leave_nothing_half, nothing_lost_nothing_doubled, one_holder_at_a_time
from history_builder import everything, evidence_of, opened

from meshkit_chaos.errors import HistoryProblem
from meshkit_chaos.history import index_writes
from meshkit_chaos.history.history_store import EvaluatedBundle, History, evaluate_evidence


@pytest.mark.slow
def test_two_hundred_writers(tmp_path: Path) -> None:
    """With 200 writers in 8 processes, every invocation is stored exactly once."""
    nothing_lost_nothing_doubled(str(tmp_path / "h"), tmp_path)


@pytest.mark.slow
def test_killed_writers(tmp_path: Path) -> None:
    """SIGKILL at any point leaves no partly written invocation in the index."""
    killed_writers_leave_nothing_half(str(tmp_path / "h"), tmp_path, kills=8)


def test_a_lease_has_one_holder(tmp_path: Path) -> None:
    """Of many concurrent contenders, only one holds the lease at a time, and fencing tokens only increase."""
    one_holder_at_a_time(str(tmp_path / "h"), tmp_path / "artifacts")


def half(history: History, state: EvaluatedBundle) -> NoReturn:
    """Write an invocation and raise an error before the transaction commits."""
    with history.database.writing() as connection:
        index_writes.put_invocation(connection, state.invocation, state.scenarios, bundle=state.bundle)
        raise HistoryProblem("power cut")


def test_a_transaction_that_ends_early_leaves_nothing(tmp_path: Path) -> None:
    """An error in the middle of writing an invocation rolls back all of it."""
    with opened(tmp_path / "h") as history:
        state = evaluate_evidence(evidence_of())
        with pytest.raises(HistoryProblem, match="power"):
            half(history, state)
        assert everything(history) == ()
        assert history.invocations() == ()
