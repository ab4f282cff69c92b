"""Archives of member logs, stored next to each bundle as ``logs/2026/11/<invocation>-<digest>.tar.gz``.

No verdict depends on logs, so they are a separate file that can be pruned long before the evidence, and a missing archive is
never a problem. Only logs that a journal lists as collected, and so as redacted, are archived. Only their ends are kept, within
size limits per file, run and invocation, together with how much was left out and why. A run that leaked a secret keeps no logs.
Reading raises HistoryProblem for an archive that ``pack_logs`` cannot have written.
"""

import gzip
import os
import re
import stat
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import msgspec
from msgspec import Struct

from meshkit_chaos.base.errors import HistoryProblem
from meshkit_chaos.history.files.bundles import (
    BundleName,
    Evidence,
    build_tar,
    decompress_limited,
    parse_bundle_name,
    read_tar_files,
)
from meshkit_chaos.history.index.reader import ConnectionSource, IndexReader
from meshkit_chaos.history.stores.folder import FileStore
from meshkit_chaos.slo.json_codec import decode, encode
from meshkit_chaos.verdict.journal.files import JOURNAL

MAX_BYTES_PER_FILE: Final = 512 * 1024
MAX_BYTES_PER_RUN: Final = 2 * 2**20
MAX_BYTES_PER_INVOCATION: Final = 32 * 2**20
"""The limits apply before compression, which shrinks logs to about a tenth."""
_MANIFEST: Final = "about.json"
_PART: Final = r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}"
_NAME: Final = re.compile(rf"runs/[a-z0-9][a-z0-9-]{{0,63}}/[0-9]{{3,6}}/logs/{_PART}(?:/{_PART}){{1,3}}")
_MAX_NAME_LENGTH: Final = 190  # always fits in a tar header
_LEAK: Final = (b"", "a secret leaked into the results of this run")
_COLLECTED: Final = b'"kind":"log.collected"'
_UNREADABLE: Final = (msgspec.MsgspecError, UnicodeDecodeError, RecursionError)
_LEAKED: Final = b'"kind":"secret.leaked"'


class LogFileInfo(Struct, frozen=True, kw_only=True):
    """The manifest entry of one member log file.

    ``name``: its path in the results directory. ``bytes``: the size that the run collected. ``kept``: how many of its last
    bytes are archived. ``truncated``: the member wrote more than the run collected. ``why``: the reason if it is not archived
    at all.
    """

    name: str
    member: str
    bytes: int
    kept: int
    truncated: bool
    why: str = ""


class LogManifest(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The table of contents of a log archive, including the files that were left out."""

    version: int
    files: tuple[LogFileInfo, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class LogArchive:
    """The member logs of one invocation. ``data`` holds the end of each archived file, by name."""

    files: tuple[LogFileInfo, ...]
    data: Mapping[str, bytes]


class _CollectedLog(Struct, frozen=True, kw_only=True):
    """The fields of a journal's ``log.collected`` event."""

    member: str
    path: str
    bytes: int
    truncated: bool


class _JournalLine(Struct, frozen=True, kw_only=True):
    """A journal line that contains a ``log.collected`` event."""

    event: _CollectedLog


def log_archive_name(bundle: str) -> str:
    """Return the file name of the archive of member logs that belongs to an invocation's evidence archive."""
    return "logs/" + bundle.removeprefix("runs/")


def bundle_of_logs(name: str) -> BundleName | None:
    """Given the file name of an archive of member logs, return the parsed name of the evidence archive it belongs to.

    Returns None if ``name`` is not the name of a log archive.
    """
    return parse_bundle_name("runs/" + name.removeprefix("logs/")) if name.startswith("logs/") else None


def collect_logs(out: Path, evidence: Evidence) -> LogArchive:
    """Read the member logs that the journals in a results directory list.

    Links are not followed. An unreadable file is listed with the reason.
    """
    collected = {inside: event for name, data in sorted(evidence.items()) for inside, event in _collected_logs(name, data)}
    runs = sorted({name.partition("/logs/")[0] for name in collected})
    of_run = min(MAX_BYTES_PER_RUN, MAX_BYTES_PER_INVOCATION // max(len(runs), 1))
    files: list[LogFileInfo] = []
    data: dict[str, bytes] = {}
    for run in runs:
        run_logs = [(name, event) for name, event in collected.items() if name.startswith(f"{run}/logs/")]
        leaked = _LEAKED in evidence[f"{run}/{JOURNAL}"]
        for name, event in run_logs:
            kept, why = (
                _LEAK
                if leaked
                else _read_tail(out, name, event=event, max_bytes=min(MAX_BYTES_PER_FILE, of_run // len(run_logs)))
            )
            files.append(_make_file_info(name, event, kept=len(kept), why=why))
            if not why:
                data[name] = kept
    return LogArchive(files=tuple(files), data=data)


def _make_file_info(name: str, event: _CollectedLog, *, kept: int, why: str) -> LogFileInfo:
    """Build the manifest entry of a member log, of which ``kept`` bytes are archived. ``why`` explains an omission."""
    return LogFileInfo(name=name, member=event.member, bytes=event.bytes, kept=kept, truncated=event.truncated, why=why)


def _collected_logs(name: str, data: bytes) -> Iterator[tuple[str, _CollectedLog]]:
    """Yield the path and event of each log that a journal lists as collected. Other files yield nothing."""
    if not name.endswith(f"/{JOURNAL}"):
        return
    for line in data.splitlines():
        if _COLLECTED not in line:
            continue
        try:
            event = decode(line, _JournalLine).event
        except _UNREADABLE:
            continue  # the journal reader reports damage
        yield f"{name.removesuffix(f'/{JOURNAL}')}/logs/{event.path.removeprefix('logs/')}", event


def _read_tail(out: Path, name: str, *, event: _CollectedLog, max_bytes: int) -> tuple[bytes, str]:
    """Return the end of a log file from the start of a line, or no bytes and the reason why it cannot be read."""
    if not _is_log_path(name) or not 0 <= event.bytes < 2**53:
        return b"", "its name is invalid or it is too large"
    path = out / name
    try:
        if path.parent.resolve() != (out.resolve() / name).parent:
            return b"", "its path contains a symbolic link"
        descriptor = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
        with os.fdopen(descriptor, "rb") as file:
            status = os.fstat(descriptor)
            if not stat.S_ISREG(status.st_mode) or status.st_size != event.bytes:
                return b"", "it changed after the run collected it"
            file.seek(max(0, status.st_size - max_bytes))
            data = file.read(max_bytes)
    except OSError as error:
        return b"", f"it could not be read: {error.strerror}"
    return (data if len(data) == event.bytes else data[data.find(b"\n") + 1 :]), ""


def pack_logs(bundle: str, logs: LogArchive) -> tuple[str, bytes]:
    """Pack an invocation's member logs into an archive, and return its file name and bytes.

    The name is derived from ``bundle``, the name of the invocation's evidence archive. Raises HistoryProblem.
    """
    files = {_MANIFEST: encode(LogManifest(version=1, files=logs.files)), **logs.data}
    return log_archive_name(bundle), gzip.compress(build_tar(files), compresslevel=6, mtime=0)


def unpack_logs(name: str, data: bytes) -> LogArchive:
    """Unpack a log archive. Raises HistoryProblem if ``pack_logs`` cannot have written it."""
    if bundle_of_logs(name) is None:
        raise HistoryProblem(
            f"{name[:200]!r} is not the name of a log archive", hint="for example, logs/2026/11/<ULID>-<digest>.tar.gz"
        )
    tar = decompress_limited(name, data)
    files = read_tar_files(name, tar, is_allowed=_is_allowed_in_archive)
    if build_tar(files) != tar:
        raise HistoryProblem(f"{name} contains extra data, so it was not written by meshkit-chaos", hint=_HINT)
    try:
        manifest = decode(files.pop(_MANIFEST, b""), LogManifest)
    except _UNREADABLE as error:
        raise HistoryProblem(f"{name} has no valid list of contents: {error}", hint=_HINT) from error
    if manifest.version != 1 or {one.name: one.kept for one in manifest.files if not one.why} != {
        inside: len(kept) for inside, kept in files.items()
    }:
        raise HistoryProblem(f"{name} does not match its list of contents", hint=_HINT)
    return LogArchive(files=manifest.files, data=files)


_HINT: Final = "delete it; verdicts do not depend on logs"


def _is_allowed_in_archive(name: str) -> bool:
    """Return whether a file name may appear in an archive of member logs: the manifest, or a log file."""
    return name == _MANIFEST or _is_log_path(name)


def _is_log_path(name: str) -> bool:
    """Return whether a name is a valid path of a member's log file in a results directory."""
    return len(name) <= _MAX_NAME_LENGTH and _NAME.fullmatch(name) is not None


def fetch_log_archive(database: ConnectionSource, store: FileStore, invocation: str) -> tuple[str, bytes] | None:
    """Return the name and packed bytes of an invocation's log archive, or None if there is none."""
    if (bundle := IndexReader(database).bundle_of(invocation)) is None:
        return None
    name = log_archive_name(bundle)
    try:
        data = store.read(name)
    except HistoryProblem:
        return None  # pruned, or a history from before logs were kept
    return name, data


def read_logs(database: ConnectionSource, store: FileStore, invocation: str) -> LogArchive | None:
    """Return an invocation's member logs, or None if none are stored. Raises HistoryProblem if they were altered."""
    found = fetch_log_archive(database, store, invocation)
    return unpack_logs(*found) if found is not None else None
