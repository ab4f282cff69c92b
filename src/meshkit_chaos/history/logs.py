"""Archives of member logs, stored next to each bundle as ``logs/2026/11/<invocation>-<digest>.tar.gz``.

No verdict depends on logs, so they are a separate file that can be pruned long before the evidence, and a missing archive is
never a problem. Only logs that a journal lists as collected, and so as redacted, are archived. Only their ends are kept, within
size limits per file, run and invocation, together with how much was left out and why. A run that leaked a secret keeps no logs.
Reading raises HistoryProblem for an archive that ``pack_logs`` cannot have written.
"""

from __future__ import annotations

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

from meshkit_chaos.errors import HistoryProblem
from meshkit_chaos.history.bundles import BundleName, decompressed, members, parse_name, tar_of
from meshkit_chaos.history.database import Database
from meshkit_chaos.history.evidence import Evidence
from meshkit_chaos.history.file_store import FileStore
from meshkit_chaos.history.writing import bundle_of
from meshkit_chaos.journal.store import JOURNAL
from meshkit_chaos.slo.codec import decode, encode

OF_FILE: Final = 512 * 1024
OF_RUN: Final = 2 * 2**20
OF_INVOCATION: Final = 32 * 2**20
"""The limits apply before compression, which shrinks logs to about a tenth."""
_ABOUT: Final = "about.json"
_PART: Final = r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}"
_NAME: Final = re.compile(rf"runs/[a-z0-9][a-z0-9-]{{0,63}}/[0-9]{{3,6}}/logs/{_PART}(?:/{_PART}){{1,3}}")
_LONGEST: Final = 190  # always fits in a tar header
_LEAK: Final = (b"", "a secret leaked into the results of this run")
_COLLECTED: Final = b'"kind":"log.collected"'
_UNREADABLE: Final = (msgspec.MsgspecError, UnicodeDecodeError, RecursionError)
_LEAKED: Final = b'"kind":"secret.leaked"'


class KeptFile(Struct, frozen=True, kw_only=True):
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


class About(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The table of contents of a log archive, including the files that were left out."""

    version: int
    files: tuple[KeptFile, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Logs:
    """The member logs of one invocation. ``data`` holds the end of each archived file, by name."""

    files: tuple[KeptFile, ...]
    data: Mapping[str, bytes]


class _Told(Struct, frozen=True, kw_only=True):
    """The fields of a journal's ``log.collected`` event."""

    member: str
    path: str
    bytes: int
    truncated: bool


class _Line(Struct, frozen=True, kw_only=True):
    """A journal line that contains a ``log.collected`` event."""

    event: _Told


def logs_name(bundle: str) -> str:
    """Return the file name of the log archive that belongs to a bundle."""
    return "logs/" + bundle.removeprefix("runs/")


def bundle_of_logs(name: str) -> BundleName | None:
    """Return the parsed name of the bundle that a log archive belongs to, or None if this is no archive's name."""
    return parse_name("runs/" + name.removeprefix("logs/")) if name.startswith("logs/") else None


def collect_logs(out: Path, evidence: Evidence) -> Logs:
    """Read the member logs that the journals in a results directory list.

    Links are not followed. An unreadable file is listed with the reason.
    """
    told = {inside: one for name, data in sorted(evidence.items()) for inside, one in _told(name, data)}
    runs = sorted({name.partition("/logs/")[0] for name in told})
    of_run = min(OF_RUN, OF_INVOCATION // max(len(runs), 1))
    files: list[KeptFile] = []
    data: dict[str, bytes] = {}
    for run in runs:
        mine = [(name, one) for name, one in told.items() if name.startswith(f"{run}/logs/")]
        leaked = _LEAKED in evidence[f"{run}/{JOURNAL}"]
        for name, one in mine:
            kept, why = _LEAK if leaked else _read(out, name, told=one, most=min(OF_FILE, of_run // len(mine)))
            files.append(_file(name, one, kept=len(kept), why=why))
            if not why:
                data[name] = kept
    return Logs(files=tuple(files), data=data)


def _file(name: str, told: _Told, *, kept: int, why: str) -> KeptFile:
    return KeptFile(name=name, member=told.member, bytes=told.bytes, kept=kept, truncated=told.truncated, why=why)


def _told(name: str, data: bytes) -> Iterator[tuple[str, _Told]]:
    """Yield the path and event of each log that a journal lists as collected. Other files yield nothing."""
    if not name.endswith(f"/{JOURNAL}"):
        return
    for line in data.splitlines():
        if _COLLECTED not in line:
            continue
        try:
            one = decode(line, _Line).event
        except _UNREADABLE:
            continue  # the journal reader reports damage
        yield f"{name.removesuffix(f'/{JOURNAL}')}/logs/{one.path.removeprefix('logs/')}", one


def _read(out: Path, name: str, *, told: _Told, most: int) -> tuple[bytes, str]:
    """Return the end of a log file from the start of a line, or no bytes and the reason why it cannot be read."""
    if not _is_log(name) or not 0 <= told.bytes < 2**53:
        return b"", "its name is invalid or it is too large"
    path = out / name
    try:
        if path.parent.resolve() != (out.resolve() / name).parent:
            return b"", "its path contains a symbolic link"
        descriptor = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
        with os.fdopen(descriptor, "rb") as file:
            about = os.fstat(descriptor)
            if not stat.S_ISREG(about.st_mode) or about.st_size != told.bytes:
                return b"", "it changed after the run collected it"
            file.seek(max(0, about.st_size - most))
            data = file.read(most)
    except OSError as error:
        return b"", f"it could not be read: {error.strerror}"
    return (data if len(data) == told.bytes else data[data.find(b"\n") + 1 :]), ""


def pack_logs(bundle: str, logs: Logs) -> tuple[str, bytes]:
    """Pack the logs that belong to a bundle, and return the archive's name and bytes. Raises HistoryProblem."""
    files = {_ABOUT: encode(About(version=1, files=logs.files)), **logs.data}
    return logs_name(bundle), gzip.compress(tar_of(files), compresslevel=6, mtime=0)


def unpack_logs(name: str, data: bytes) -> Logs:
    """Unpack a log archive. Raises HistoryProblem if ``pack_logs`` cannot have written it."""
    if bundle_of_logs(name) is None:
        raise HistoryProblem(
            f"{name[:200]!r} is not the name of a log archive", hint="for example, logs/2026/11/<ULID>-<digest>.tar.gz"
        )
    tar = decompressed(name, data)
    files = members(name, tar, may_hold=_may_hold)
    if tar_of(files) != tar:
        raise HistoryProblem(f"{name} contains extra data, so it was not written by meshkit-chaos", hint=_HINT)
    try:
        about = decode(files.pop(_ABOUT, b""), About)
    except _UNREADABLE as error:
        raise HistoryProblem(f"{name} has no valid list of contents: {error}", hint=_HINT) from error
    if about.version != 1 or {one.name: one.kept for one in about.files if not one.why} != {
        inside: len(kept) for inside, kept in files.items()
    }:
        raise HistoryProblem(f"{name} does not match its list of contents", hint=_HINT)
    return Logs(files=about.files, data=files)


_HINT: Final = "delete it; verdicts do not depend on logs"


def _may_hold(name: str) -> bool:
    return name == _ABOUT or _is_log(name)


def _is_log(name: str) -> bool:
    return len(name) <= _LONGEST and _NAME.fullmatch(name) is not None


def logs_of(database: Database, shelf: FileStore, invocation: str) -> tuple[str, bytes] | None:
    """Return the name and packed bytes of an invocation's log archive, or None if there is none."""
    with database.reading() as connection:
        bundle = bundle_of(connection, invocation)
    if bundle is None:
        return None
    name = logs_name(bundle)
    try:
        data = shelf.read(name)
    except HistoryProblem:
        return None  # pruned, or a history from before logs were kept
    return name, data


def read_logs(database: Database, shelf: FileStore, invocation: str) -> Logs | None:
    """Return an invocation's member logs, or None if none are stored. Raises HistoryProblem if they were altered."""
    found = logs_of(database, shelf, invocation)
    return unpack_logs(*found) if found is not None else None
