"""Loads the files that can be downloaded from a history: an invocation's bundle, logs and documents.

Names are only looked up in the index, so user input never becomes a file path. Every file is verified against its digest, and
is always served as a download rather than as a page.
"""

import re
from typing import Final

from msgspec import Struct

from meshkit_chaos.base.errors import HistoryProblem
from meshkit_chaos.history.files.bundles import digest, is_ulid, unpack_bundle
from meshkit_chaos.history.files.logs import fetch_log_archive, unpack_logs
from meshkit_chaos.history.index.database import Database
from meshkit_chaos.history.index.reader import IndexReader
from meshkit_chaos.history.index.writes import bundle_of
from meshkit_chaos.history.stores.folder import FileStore, try_read

BUNDLE_SUFFIX: Final = ".tar.gz"
LOGS_ARCHIVE: Final = "logs.tar.gz"
_UNSAFE_CHARACTERS: Final = re.compile(r"[^A-Za-z0-9._-]")


class Download(Struct, frozen=True, kw_only=True):
    """A file for the user to download. ``name`` contains only letters, digits, dots, dashes and underscores."""

    name: str
    data: bytes


def load_download(database: Database, store: FileStore, path: str) -> Download | None:
    """Load the file at ``INVOCATION.tar.gz``, ``INVOCATION/logs.tar.gz`` or ``INVOCATION/DOCUMENT``.

    Return None if there is no such file, or the store does not have it. Raises HistoryProblem if the file was altered.
    """
    invocation, slash, document = path.partition("/")
    if not slash:
        invocation = invocation.removesuffix(BUNDLE_SUFFIX) if invocation.endswith(BUNDLE_SUFFIX) else ""
    if not is_ulid(invocation) or "\0" in document:
        return None
    if document == LOGS_ARCHIVE:
        return _load_logs(database, store, invocation)
    return _load_document(database, store, invocation, document) if slash else _load_bundle(database, store, invocation)


def _load_bundle(database: Database, store: FileStore, invocation: str) -> Download | None:
    """Load an invocation's evidence archive for download and verify its digest, or return None if it has none."""
    with database.reading() as connection:
        name = bundle_of(connection, invocation)
    if name is None or not isinstance(data := try_read(store, name)[1], bytes):
        return None
    unpack_bundle(name, data)  # raises if the content does not match the digest
    return Download(name=invocation + BUNDLE_SUFFIX, data=data)


def _load_logs(database: Database, store: FileStore, invocation: str) -> Download | None:
    """Load and verify the archive of an invocation's member logs, or return None if it has none."""
    found = fetch_log_archive(database, store, invocation)
    if found is None:
        return None
    unpack_logs(*found)  # raises if the archive is invalid
    return Download(name=f"{invocation}-{LOGS_ARCHIVE}", data=found[1])


def _load_document(database: Database, store: FileStore, invocation: str, document: str) -> Download | None:
    """Load a stored document of an invocation, or return None. Raise HistoryProblem if its digest does not match."""
    row = next((row for row in IndexReader(database).documents(invocation) if row["name"] == document), None)
    if row is None:
        return None
    expected = str(row["digest"])
    _, data = try_read(store, f"sha256/{expected[:2]}/{expected[2:]}")
    if not isinstance(data, bytes):
        return None
    if digest(data) != expected:
        hint = "restore the file from a backup, or import the results again"
        raise HistoryProblem(f"the file {document} of {invocation} was altered", hint=hint)
    return Download(name=f"{invocation}-{_UNSAFE_CHARACTERS.sub('_', document)}", data=data)
