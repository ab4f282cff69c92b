"""Loads the files that can be downloaded from a history: an invocation's bundle, logs and documents.

Names are only looked up in the index, so user input never becomes a file path. Every file is verified against its digest, and
is always served as a download rather than as a page.
"""

from __future__ import annotations

import re
from typing import Final

from msgspec import Struct

from meshkit_chaos.errors import HistoryProblem
from meshkit_chaos.history.bundles import is_ulid, unpack
from meshkit_chaos.history.database import Database
from meshkit_chaos.history.evidence import digest
from meshkit_chaos.history.file_store import FileStore
from meshkit_chaos.history.logs import logs_of, unpack_logs
from meshkit_chaos.history.reading import IndexReader
from meshkit_chaos.history.writing import bundle_of

BUNDLE: Final = ".tar.gz"
LOGS: Final = "logs.tar.gz"
_PLAIN: Final = re.compile(r"[^A-Za-z0-9._-]")


class Download(Struct, frozen=True, kw_only=True):
    """A file for the user to download. ``name`` contains only letters, digits, dots, dashes and underscores."""

    name: str
    data: bytes


def download(database: Database, shelf: FileStore, path: str) -> Download | None:
    """Load the file at ``INVOCATION.tar.gz``, ``INVOCATION/logs.tar.gz`` or ``INVOCATION/DOCUMENT``.

    Return None if there is no such file. Raises HistoryProblem if the file was altered.
    """
    invocation, slash, document = path.partition("/")
    if not slash:
        invocation = invocation.removesuffix(BUNDLE) if invocation.endswith(BUNDLE) else ""
    if not is_ulid(invocation) or "\0" in document:
        return None
    if document == LOGS:
        return _logs(database, shelf, invocation)
    return _document(database, shelf, invocation, document) if slash else _bundle(database, shelf, invocation)


def _bundle(database: Database, shelf: FileStore, invocation: str) -> Download | None:
    """Load and verify the evidence bundle of an invocation, or return None if it has none."""
    with database.reading() as connection:
        name = bundle_of(connection, invocation)
    if name is None:
        return None
    data = shelf.read(name)
    unpack(name, data)  # raises if the content does not match the digest
    return Download(name=invocation + BUNDLE, data=data)


def _logs(database: Database, shelf: FileStore, invocation: str) -> Download | None:
    """Load and verify the archive of an invocation's member logs, or return None if it has none."""
    found = logs_of(database, shelf, invocation)
    if found is None:
        return None
    unpack_logs(*found)  # raises if the archive is invalid
    return Download(name=f"{invocation}-{LOGS}", data=found[1])


def _document(database: Database, shelf: FileStore, invocation: str, document: str) -> Download | None:
    """Load a stored document of an invocation, or return None. Raise HistoryProblem if its digest does not match."""
    row = next((row for row in IndexReader(database).documents(invocation) if row["name"] == document), None)
    if row is None:
        return None
    hexed = str(row["digest"])
    data = shelf.read(f"sha256/{hexed[:2]}/{hexed[2:]}")
    if digest(data) != hexed:
        hint = "restore the file from a backup, or import the results again"
        raise HistoryProblem(f"the file {document} of {invocation} was altered", hint=hint)
    return Download(name=f"{invocation}-{_PLAIN.sub('_', document)}", data=data)
