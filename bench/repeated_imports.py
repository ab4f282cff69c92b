"""Import copies of a history's newest invocation, one minute apart, while the dashboard is measured.

The database must hold at least one invocation. The imports can be undone, so that a kept history stays unchanged.
"""

from __future__ import annotations

from msgspec import structs

from meshkit_chaos.history import index_locks_and_writes
from meshkit_chaos.history.data_model import PastInvocation, PastScenario
from meshkit_chaos.history.database import Database
from meshkit_chaos.history.result_overview_queries import DatabaseOverview

_MINUTE = 60 * 10**9


class RepeatedImports:
    """Imports results for all scenarios of the newest invocation. Three imports in a row share a commit."""

    def __init__(self, database: Database) -> None:
        self._database, self._names = database, list[str]()
        reader = DatabaseOverview(database)
        found = reader.invocation(reader.newest(1)[0].invocation)
        assert found is not None, "it was the newest one"
        self._invocation, self._results = found

    def import_one(self) -> None:
        self._names.append(f"02J{len(self._names):023d}")
        name, at = self._names[-1], self._invocation.at + len(self._names) * _MINUTE
        subject = {**self._invocation.subject, "commit": f"{len(self._names) // 3:040x}"}
        invocation = structs.replace(self._invocation, invocation=name, at=at, subject=subject)
        results = [self._later(one, invocation) for one in self._results]
        with self._database.writing() as connection:
            index_locks_and_writes.put_invocation(connection, invocation, results, bundle=name)

    def _later(self, one: PastScenario, of: PastInvocation) -> PastScenario:
        runs = tuple(structs.replace(run, run=f"{of.invocation[-6:]}{run.run[6:]}") for run in one.runs)
        return structs.replace(one, invocation=of.invocation, at=of.at, subject=of.subject, runs=runs)

    def undo(self) -> None:
        """Remove everything that was imported."""
        with self._database.writing() as connection:
            for name in self._names:
                index_locks_and_writes.delete_invocation(connection, name)
        self._names.clear()
