"""Temporary extraction of an invocation's bundle, so that its results can be read."""

import contextlib
import tempfile
from collections.abc import Iterator
from pathlib import Path

from meshkit_chaos.history.files.bundles import unpack_bundle, write_evidence
from meshkit_chaos.history.index.database import Database
from meshkit_chaos.history.index.writes import bundle_of
from meshkit_chaos.history.stores.folder import FileStore
from meshkit_chaos.verdict.results import Results, read_results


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
