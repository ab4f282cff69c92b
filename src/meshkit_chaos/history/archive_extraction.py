"""Temporary extraction of an invocation's bundle, so that its results can be read."""

from __future__ import annotations

import contextlib
import tempfile
from collections.abc import Iterator
from pathlib import Path

from meshkit_chaos.campaign.result_loader import Results, read_results
from meshkit_chaos.history.database import Database
from meshkit_chaos.history.evidence_archives import unpack_bundle, write_evidence
from meshkit_chaos.history.file_store import FileStore
from meshkit_chaos.history.index_locks_and_writes import bundle_of


@contextlib.contextmanager
def open_stored_results(database: Database, store: FileStore, invocation: str) -> Iterator[Results | None]:
    """Unpack an invocation's evidence archive into a temporary directory, and yield its results or None if unknown.

    Raises HistoryProblem if the archive is missing or was altered.
    """
    with database.reading() as connection:
        name = bundle_of(connection, invocation)
    if name is None:
        yield None
        return
    with tempfile.TemporaryDirectory(prefix="meshkit-chaos-") as folder:
        write_evidence(unpack_bundle(name, store.read(name)), Path(folder))
        yield read_results(Path(folder))
