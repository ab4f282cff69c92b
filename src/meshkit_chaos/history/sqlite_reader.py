"""A read-only SQLite history that uses only the standard library.

Importing SQLAlchemy would take two fifths of the run time of ``gate check``.
"""

from __future__ import annotations

import contextlib
import os
import sqlite3
from collections.abc import Iterator
from pathlib import Path

from meshkit_chaos.errors import HistoryProblem
from meshkit_chaos.history import portable_sql_execution, schema_compatibility_checks
from meshkit_chaos.history.file_store import Store
from meshkit_chaos.history.index_reader import IndexReader, OpenTransaction
from meshkit_chaos.history.project_identity_and_namespaces import Project
from meshkit_chaos.history.project_registry import projects_in_index


class ReadOnlyHistory(IndexReader):
    """A read-only snapshot of a SQLite history."""

    def __init__(self, connection: sqlite3.Connection, store: Store) -> None:
        super().__init__(OpenTransaction(connection))
        self.store, self._connection = store, connection

    def projects(self) -> list[Project]:
        """Return the projects that are registered in this history."""
        return projects_in_index(self._connection)


@contextlib.contextmanager
def open_read_only(index: Path, store: Store) -> Iterator[ReadOnlyHistory | None]:
    """Open a SQLite history for reading, or yield None if the file is missing, unreadable or has another schema.

    Opening it for writing then migrates it, or reports the problem.
    """
    with contextlib.ExitStack() as stack:
        try:
            connection = stack.enter_context(_connect_read_only(index.resolve()))
            current = portable_sql_execution.fetch_column(connection, "SELECT version_num FROM alembic_version") == [
                schema_compatibility_checks.SCHEMA_VERSION
            ]
        except sqlite3.Error:
            current = False
        if current:
            try:
                yield ReadOnlyHistory(connection, store)
            except sqlite3.Error as error:
                hint = "to recreate the index, move it away and run `meshkit-chaos history rebuild`"
                raise HistoryProblem(f"the history in {index} cannot be used: {error}", hint=hint) from error
            return
    yield None


@contextlib.contextmanager
def _connect_read_only(index: Path) -> Iterator[sqlite3.Connection]:
    """Open a SQLite index in a read-only transaction.

    SQLite keeps its locks in files next to the index. If they do not exist and cannot be created, the index is read without
    locks, and HistoryProblem is raised if it changes meanwhile.
    """
    unlocked = (
        os.access(index, os.R_OK, effective_ids=True)
        and not os.access(index.parent, os.W_OK, effective_ids=True)
        and not Path(f"{index}-wal").exists()
    )
    written = index.stat().st_mtime_ns if unlocked else None
    mode = "immutable=1" if unlocked else "mode=rw"  # `mode=ro` would leave the files of the WAL behind
    with contextlib.closing(sqlite3.connect(f"{index.as_uri()}?{mode}", uri=True, isolation_level=None)) as connection:
        connection.executescript("PRAGMA query_only = ON; BEGIN")
        try:
            yield connection
        finally:
            if unlocked and index.stat().st_mtime_ns != written:
                raise HistoryProblem(f"the history in {index} changed while it was being read", hint="try again")
