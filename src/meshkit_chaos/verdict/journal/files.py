"""Append to a run's journal files, read them, and follow a journal that another process is writing.

A lock that dies with its process allows one writer at a time. A second writer (the watchdog or ``recover``) takes over, removes
an incomplete last line, and records that. A failed write leaves the file unchanged and raises ``JournalUnwritable``.
"""

import contextlib
import errno
import fcntl
import hashlib
import os
from collections.abc import Callable
from pathlib import Path
from types import TracebackType
from typing import Final

import msgspec

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.base.errors import JournalDamaged, JournalUnwritable
from meshkit_chaos.base.files import make_folders, sync_folder
from meshkit_chaos.slo.json_codec import convert, encode
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import Record

JOURNAL: Final = "journal.jsonl"
SAMPLES: Final = "samples"
DAMAGED_TAIL: Final = "journal.cut"
_RESERVE: Final = ".journal.reserve"
_RESERVE_BYTES: Final = 128 * 1024
_MAX_LINE_BYTES: Final = 8 * 1024 * 1024

Reader = Callable[[ev.Entry], None]
EventRedactor = Callable[[ev.AnyEvent], ev.AnyEvent]
"""A function that returns an event with its secrets removed."""


class Journal:
    """The writer of a run's journal. Use ``create`` for a new run, or ``take_over`` for an existing one.

    ``opening`` holds the ``run.started`` entry once this writer has written it, for readers that start to follow later.
    """

    def __init__(self, folder: Path, descriptor: int, clock: Clock, *, seq: int, offset: int) -> None:
        self._folder = folder
        self._descriptor = descriptor
        self._clock = clock
        self._seq = seq
        self._offset = offset
        self._readers: list[Reader] = []
        self._redact: EventRedactor | None = None
        self.opening: tuple[ev.Entry, ...] = ()

    @classmethod
    def create(cls, folder: Path, clock: Clock) -> Journal:
        """Create ``folder`` and a new journal in it. Raises JournalUnwritable, also if a journal already exists."""
        try:
            make_folders(folder)
            (folder / SAMPLES).mkdir()
            descriptor = os.open(folder / JOURNAL, os.O_RDWR | os.O_CREAT | os.O_EXCL | os.O_APPEND, 0o600)
        except OSError as error:
            raise _unwritable_error(folder, error) from error
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            _reserve_space(folder)
            sync_folder(folder)
        except OSError as error:
            os.close(descriptor)
            for name in (JOURNAL, _RESERVE):  # an empty journal would look damaged
                with contextlib.suppress(OSError):
                    (folder / name).unlink(missing_ok=True)
            raise _unwritable_error(folder, error) from error
        return cls(folder, descriptor, clock, seq=0, offset=0)

    @classmethod
    def take_over(cls, folder: Path, clock: Clock, *, writer: ev.Writer, reason: str) -> Journal:
        """Continue the journal of another process, after removing any unreadable tail.

        Raises BlockingIOError while that process is alive, or JournalUnwritable.
        """
        try:
            descriptor = os.open(folder / JOURNAL, os.O_RDWR | os.O_APPEND | os.O_NOFOLLOW)
        except OSError as error:
            raise _unwritable_error(folder, error) from error
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            data = (folder / JOURNAL).read_bytes()
            entries, good = parse_lines(data)[:2]
            cut = len(data) - good
            if b"\n" in data[good:]:  # this is real damage, not just an incomplete last line, so keep a copy
                (folder / DAMAGED_TAIL).write_bytes(data[good:])
            os.ftruncate(descriptor, good)
        except BlockingIOError:
            os.close(descriptor)
            raise
        except OSError as error:
            os.close(descriptor)
            raise _unwritable_error(folder, error) from error
        journal = cls(folder, descriptor, clock, seq=len(entries), offset=good)
        try:
            journal.append_from_reserve(ev.WriterChanged(writer=writer, pid=os.getpid(), cut=cut, reason=reason))
        except JournalUnwritable:
            journal.close()
            raise
        return journal

    def follow(self, reader: Reader) -> None:
        """Pass every further entry to a reader, such as the console. Exceptions from the reader propagate."""
        self._readers.append(reader)

    def set_redactor(self, redact: EventRedactor) -> None:
        """Pass every further event through ``redact`` before it is written or shown to readers."""
        self._redact = redact

    def append(self, event: ev.AnyEvent, *, sync: bool = False) -> ev.Entry:
        """Append one event to the journal. With ``sync``, it is on disk when this returns.

        On failure, raises JournalUnwritable and leaves the file unchanged.
        """
        event = event if self._redact is None else self._redact(event)
        entry = ev.Entry(seq=self._seq, t=self._clock.monotonic_ns(), event=event)
        try:
            self._write_line(encode(entry) + b"\n", sync=sync)
        except OSError as error:
            with contextlib.suppress(OSError):  # a disk that became read-only cannot be truncated either
                os.ftruncate(self._descriptor, self._offset)
            raise _unwritable_error(self._folder, error) from error
        self._seq += 1
        if isinstance(event, ev.RunStarted):
            self.opening = (entry,)
        for reader in self._readers:
            reader(entry)
        return entry

    def sync(self) -> None:
        """Make all events so far survive a crash of the machine. Any thread may call this. Raises JournalUnwritable."""
        try:
            os.fsync(self._descriptor)
        except OSError as error:
            raise _unwritable_error(self._folder, error) from error

    def append_from_reserve(self, event: ev.AnyEvent) -> None:
        """Append and sync one event, releasing the reserved disk space if necessary. Raises JournalUnwritable."""
        try:
            self.append(event, sync=True)
        except JournalUnwritable:
            self.release_reserve()
            self.append(event, sync=True)

    def write_block(self, data: bytes) -> str:
        """Write and sync a sample block, and return its file name. Raises JournalUnwritable."""
        name = hashlib.sha256(data).hexdigest()[:32]
        path = self._folder / SAMPLES / name
        try:
            with path.open("wb") as file:
                file.write(data)
                file.flush()
                os.fsync(file.fileno())
        except OSError as error:
            with contextlib.suppress(OSError):
                path.unlink(missing_ok=True)
            raise _unwritable_error(self._folder, error) from error
        return name

    def release_reserve(self) -> None:
        """Free the reserved disk space, so that the record of a rollback fits on a full disk."""
        with contextlib.suppress(OSError):
            (self._folder / _RESERVE).unlink(missing_ok=True)

    def close(self) -> None:
        """Free the reserved disk space, and close and unlock the journal."""
        self.release_reserve()
        if self._descriptor >= 0:
            os.close(self._descriptor)
            self._descriptor = -1

    def __enter__(self) -> Journal:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.close()

    def _write_line(self, line: bytes, *, sync: bool) -> None:
        """Write a whole line to the journal, and sync it if requested. Raises OSError, also if the file was deleted."""
        written = 0
        while written < len(line):
            written += os.write(self._descriptor, line[written:])
        if os.fstat(self._descriptor).st_nlink == 0:  # the file was deleted, so this line could never be read
            raise FileNotFoundError(errno.ENOENT, "the journal was deleted")
        if sync:
            os.fsync(self._descriptor)
        self._offset += len(line)


def _reserve_space(folder: Path) -> None:
    """Allocate a placeholder file, which is deleted to make space for the journal if the disk fills up."""
    descriptor = os.open(folder / _RESERVE, os.O_WRONLY | os.O_CREAT, 0o600)
    try:
        if hasattr(os, "posix_fallocate"):  # macOS lacks it, but has no real runs whose rollback needs the space
            os.posix_fallocate(descriptor, 0, _RESERVE_BYTES)
    finally:
        os.close(descriptor)


def _unwritable_error(folder: Path, error: OSError) -> JournalUnwritable:
    """Convert an OS error to a JournalUnwritable error with a plain cause and a hint."""
    causes = {
        errno.ENOSPC: "the disk is full",
        errno.EDQUOT: "the quota is used up",
        errno.EROFS: "the file system is read-only",
        errno.EACCES: "permission is denied",
        errno.EEXIST: "a journal already exists there",
        errno.ENOENT: "it does not exist",
    }
    cause = causes.get(error.errno or 0, error.strerror or str(error))
    return JournalUnwritable(
        f"the journal in {folder} cannot be written: {cause}",
        hint="free some disk space, or choose another directory with --out"
        if error.errno == errno.ENOSPC
        else "choose another --out",
    )


def parse_lines(data: bytes, *, first: int = 0) -> tuple[list[ev.Entry], int, tuple[str, ...]]:
    """Parse journal lines whose ``seq`` starts at ``first``.

    Return the entries, the offset after the last valid line, and what is wrong with the rest. A crash can leave an incomplete
    last line. Any other unreadable line also ends the record.
    """
    entries: list[ev.Entry] = []
    offset = 0
    while offset < len(data):
        end = data.find(b"\n", offset)
        line = data[offset : end if end >= 0 else len(data)]
        if end < 0:
            return entries, offset, (f"the last line is incomplete ({len(line)} bytes)",)
        entry = _parse_line(line, expected=first + len(entries))
        if isinstance(entry, str):
            rest = data.count(b"\n", end + 1)
            ignored = "the line after it is" if rest == 1 else f"the {rest} lines after it are"
            return entries, offset, (f"line {first + len(entries) + 1} {entry}; {ignored} ignored",)
        entries.append(entry)
        offset = end + 1
    return entries, offset, ()


def _parse_line(line: bytes, *, expected: int) -> ev.Entry | str:
    """Parse one journal line whose ``seq`` must be ``expected``. Return the entry, or a description of the problem."""
    if len(line) > _MAX_LINE_BYTES:
        return f"is longer than {_MAX_LINE_BYTES} bytes"
    try:
        raw = msgspec.json.decode(line)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        return f"is not JSON ({error})"
    if not isinstance(raw, dict) or not isinstance(raw.get("event"), dict):
        return "is not a journal entry"
    seq, t, event = raw.get("seq"), raw.get("t"), raw["event"]
    if seq != expected or not isinstance(t, int):
        return f"has seq {seq!r} where {expected} was expected"
    kind = event.get("kind")
    try:
        if kind in _KINDS:
            return ev.Entry(seq=expected, t=t, event=convert(event, ev.AnyEvent))
    except (msgspec.ValidationError, ValueError, RecursionError) as error:
        return f"is not a valid {kind} ({error})"
    return ev.Entry(seq=expected, t=t, event=ev.Unknown(kind=str(kind), data=event))


_KINDS: Final = frozenset(kind.__struct_config__.tag for kind in ev.AnyEvent.__args__)


def read_journal(folder: Path) -> tuple[list[ev.Entry], tuple[str, ...], bytes]:
    """Read a run's journal without its samples, and return its entries, any damage, and its raw bytes.

    Raises JournalDamaged if there is no journal.
    """
    path = folder / JOURNAL
    if not path.is_file() or path.is_symlink():
        raise JournalDamaged(
            f"{folder} contains no {JOURNAL}", hint="pass the directory of a run, such as OUT/runs/<scenario>/001"
        )
    data = path.read_bytes()
    entries, _, damage = parse_lines(data)
    return entries, damage, data


class JournalTail:
    """An incremental reader of a run's journal. It keeps what it has read, even if the file is deleted later."""

    def __init__(self, run_folder: Path) -> None:
        self._path = run_folder / JOURNAL
        self._offset = 0
        self._entries: list[ev.Entry] = []

    @property
    def finished(self) -> bool:
        """Whether the last entry read is ``run.finished``."""
        return bool(self._entries) and isinstance(self._entries[-1].event, ev.RunFinished)

    @property
    def record(self) -> Record:
        """The entries read so far, as a record without samples."""
        return Record(entries=tuple(self._entries))

    def read(self) -> list[ev.Entry]:
        """Return the entries that were appended since the last call."""
        with contextlib.suppress(OSError), self._path.open("rb") as file:
            file.seek(self._offset)
            entries, read, _ = parse_lines(file.read(), first=len(self._entries))
            self._offset += read
            self._entries += entries
            return entries
        return []
