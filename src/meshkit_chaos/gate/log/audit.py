"""The gate's tamper-evident log: append-only JSON lines, each with the hash of the previous line.

Every summary prints the head, which is the hash of the last entry. Anyone who saved a head, in a mail or a ticket for example,
can later prove that nothing before it was changed, removed or inserted. Without a saved head, a log that was rewritten from the
start goes unnoticed. Writers take a lock, and an entry is on disk before its hash is returned.
"""

import fcntl
import hashlib
import os
from pathlib import Path
from typing import Any, Final

import msgspec
from msgspec import Struct

from meshkit_chaos.base.errors import JournalDamaged, JournalUnwritable
from meshkit_chaos.slo.json_codec import decode, encode

GENESIS_HASH: Final = "0" * 64
"""The previous hash of the first entry."""
MIN_HEAD_LENGTH: Final = 12
"""The number of characters of a hash that is enough to rule out an accidental match."""
MAX_LOG_BYTES: Final = 256 * 1024 * 1024


class LogEntry(Struct, frozen=True, kw_only=True):
    """One entry of the gate log.

    ``hash`` is the SHA-256 of the rest of the entry, including ``before``, the previous entry's hash. ``torn``: the number of
    bytes of a crashed writer's unfinished line that were cut off before this entry.
    """

    seq: int
    at: int
    kind: str
    body: dict[str, Any]
    before: str
    torn: int = 0
    hash: str = ""

    def mappings(self, key: str) -> list[dict[str, Any]]:
        """Return the dicts in a list of the ``body``. Other values are skipped, because a log may hold anything."""
        values = self.body.get(key)
        return [one for one in values if isinstance(one, dict)] if isinstance(values, list | tuple) else []


class VerifiedLog(Struct, frozen=True, kw_only=True):
    """A parsed gate log: its entries, and its integrity problems in file order."""

    entries: tuple[LogEntry, ...]
    problems: tuple[str, ...]
    torn: int = 0

    @property
    def head(self) -> str:
        return self.entries[-1].hash if self.entries else GENESIS_HASH


def seal_entry(entry: LogEntry) -> LogEntry:
    bare = msgspec.structs.replace(entry, hash="")
    return msgspec.structs.replace(entry, hash=hashlib.sha256(encode(bare)).hexdigest())


def verify_log(data: bytes, *, head: str = "") -> VerifiedLog:
    """Parse a log and check its hash chain, which must include a ``head`` that someone saved earlier."""
    entries: list[LogEntry] = []
    problems: list[str] = []
    *whole, rest = data.split(b"\n")
    before = GENESIS_HASH
    for number, line in enumerate(whole, 1):
        try:
            entry = decode(line, LogEntry)
        except msgspec.MsgspecError, ValueError, RecursionError:
            problems.append(f"line {number} is not a valid entry")
            before = ""
            continue
        problems += _check_entry(entry, line, line_number=number, previous_hash=before)
        before = entry.hash
        entries.append(entry)
    problems += _check_saved_head(entries, head.strip().lower())
    return VerifiedLog(entries=tuple(entries), problems=tuple(problems), torn=len(rest))


def _check_saved_head(entries: list[LogEntry], head: str) -> list[str]:
    if 0 < len(head) < MIN_HEAD_LENGTH:
        return [f"{head} is too short: give at least {MIN_HEAD_LENGTH} characters of the hash"]
    if head in ("", GENESIS_HASH) or any(entry.hash.startswith(head) for entry in entries):
        return []
    return [f"no entry has the hash {head}, so the log was altered or truncated after that head was saved"]


def _check_entry(entry: LogEntry, line: bytes, *, line_number: int, previous_hash: str) -> list[str]:
    found = []
    if entry.seq != line_number - 1:
        found.append(f"line {line_number} has seq {entry.seq}; expected {line_number - 1}")
    if entry.before != previous_hash:
        found.append(f"line {line_number} does not contain the hash of the previous line")
    if seal_entry(entry).hash != entry.hash or encode(entry) != line:
        found.append(f"line {line_number} was altered: its hash does not match")
    return found


class GateLog:
    """The gate's append-only log file, which is created with its first entry."""

    def __init__(self, path: Path) -> None:
        self._path = path

    def read(self) -> bytes:
        """Return the bytes of the log. Raises JournalDamaged if it is missing, unreadable or too large."""
        try:
            with self._path.open("rb") as file:
                data = file.read(MAX_LOG_BYTES + 1)
        except OSError as error:
            raise JournalDamaged(
                f"{self._path} cannot be read: {error.strerror}", hint="check the path of the gate log"
            ) from error
        if len(data) > MAX_LOG_BYTES:
            raise JournalDamaged(
                f"{self._path} is larger than {MAX_LOG_BYTES >> 20} MiB",
                hint="save the hash of its last entry, and start a new log",
            )
        return data

    def append(self, kind: str, body: dict[str, Any], *, at: int) -> LogEntry:
        """Append an entry, and return it with its hash. Raises JournalUnwritable, also if the log was altered."""
        try:
            self._path.parent.mkdir(parents=True, exist_ok=True)
            descriptor = os.open(self._path, os.O_RDWR | os.O_CREAT | os.O_APPEND | os.O_NOFOLLOW | os.O_CLOEXEC, 0o644)
            try:
                fcntl.flock(descriptor, fcntl.LOCK_EX)
                return self._append_locked(descriptor, kind, body, at=at)
            finally:
                os.close(descriptor)
        except OSError as error:
            hint = "free some disk space, or choose another --log"
            raise JournalUnwritable(f"{self._path} cannot be written: {error.strerror}", hint=hint) from error

    def _append_locked(self, descriptor: int, kind: str, body: dict[str, Any], *, at: int) -> LogEntry:
        chain = verify_log(self.read())
        if chain.problems:
            raise JournalUnwritable(
                f"{self._path} was altered: {chain.problems[0]}",
                hint="run `gate log --verify` for details, and start a new log",
            )
        size = os.fstat(descriptor).st_size
        if chain.torn:
            os.ftruncate(descriptor, size - chain.torn)
        size -= chain.torn
        bare = LogEntry(seq=len(chain.entries), at=at, kind=kind, body=body, before=chain.head, torn=chain.torn)
        entry = seal_entry(bare)
        data = encode(entry) + b"\n"
        try:
            while data:
                data = data[os.write(descriptor, data) :]
            os.fsync(descriptor)
        except OSError:
            os.ftruncate(descriptor, size)
            raise
        return entry


def read_log(path: Path | None) -> VerifiedLog:
    """Read and verify a gate log. A missing one counts as empty."""
    return verify_log(GateLog(path).read() if path is not None and path.exists() else b"")
