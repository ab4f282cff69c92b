"""A history reader that loads runs lazily, for deciding on notifications while the outbox is locked.

That decision reads the verdicts of many earlier results, but needs their runs only to write a message. So runs are loaded on
first access, and only once. The results are valid until the transaction ends.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from msgspec import structs
from sqlalchemy.engine import Connection

from meshkit_chaos.history.data_model import PastRun, PastScenario, ResultQuery
from meshkit_chaos.history.index_reader import IndexReader, OpenTransaction
from meshkit_chaos.history.result_queries import load_full_results, select_result_rows
from meshkit_chaos.history.row_mapping import Row, result_from_row


class LazyReader(IndexReader):
    """A history reader inside the caller's transaction, which loads the runs of results on first access."""

    def __init__(self, connection: Connection) -> None:
        super().__init__(OpenTransaction(connection))
        self._connection = connection
        self._results: dict[int, PastScenario] = {}
        self._runs: dict[int, tuple[PastRun, ...]] = {}
        self._unread: dict[int, Row] = {}

    def results(self, query: ResultQuery) -> tuple[PastScenario, ...]:
        """Return the scenario results that match a query, newest first. Their runs are loaded on first access."""
        return tuple(map(self._lazy_result, select_result_rows(self._connection, query)))

    def _lazy_result(self, row: Row) -> PastScenario:
        """Return the cached result for a row, with runs that load on first access."""
        result = row["result"]
        if result not in self._results:
            self._unread[result] = row
            self._results[result] = structs.replace(result_from_row(row, ()), runs=_LazyRuns(partial(self._load_runs, result)))
        return self._results[result]

    def _load_runs(self, result_id: int) -> tuple[PastRun, ...]:
        """Return the runs of a result, loading those of all pending results in one batch."""
        if result_id in self._unread:
            read = load_full_results(self._connection, list(self._unread.values()))
            self._runs.update(zip(self._unread, (one.runs for one in read), strict=True))
            self._unread.clear()
        return self._runs[result_id]


class _LazyRuns(Sequence[PastRun]):
    """A sequence of runs that calls ``read`` for its content when it is accessed."""

    def __init__(self, read: Callable[[], tuple[PastRun, ...]]) -> None:
        self._read = read

    def __getitem__(self, index: Any) -> Any:
        return self._read()[index]

    def __len__(self) -> int:
        return len(self._read())

    def __eq__(self, other: object) -> bool:
        return self._read() == other

    def __hash__(self) -> int:
        return hash(self._read())
