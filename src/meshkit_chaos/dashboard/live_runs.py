"""Follows runs in progress by reading their journals as they are written.

The input is a results directory, or a directory that contains several. The journals belong to other processes, so only complete
lines are read, in bounded chunks, and symbolic links are not followed. No lock is taken, because even a brief lock could
prevent a watchdog from taking over. A run is in progress while its journal has no end and was written to within the last hour.
"""

import os
import stat
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from msgspec import Struct

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.base.escaping import one_line, truncate
from meshkit_chaos.report.events import describe_event, describe_targets
from meshkit_chaos.report.live_progress import Progress, apply_entry
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.json_codec import encode
from meshkit_chaos.verdict.invocation_log import LOG
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.files import JOURNAL, parse_lines

MAX_RUNS: Final = 50
"""The maximum number of runs that are followed at once. The newest are chosen."""
CRASHED_AFTER: Final = Duration.parse("1h")
"""The time without journal writes after which an unfinished run is considered crashed, and is no longer shown."""
MAX_SILENCE: Final = Duration.parse("30s")
"""The time without activity after which a watchdog ends a run."""
_CHUNK_BYTES: Final = 256 * 1024
_MAX_LINE_BYTES: Final = 8 * 2**20
_MAX_TEXT_LENGTH: Final = 300


class LiveEvent(Struct, frozen=True, kw_only=True):
    """One event of a run in progress, formatted for display.

    ``key`` identifies the run. ``alarm`` is true if the event reports a problem.
    """

    key: str
    seconds: float
    word: str
    text: str
    alarm: bool


class RunInProgress(Struct, frozen=True, kw_only=True):
    """The current state of a run in progress.

    ``silent`` is the number of seconds since its last journal write, or 0 unless that is suspiciously long.
    """

    key: str
    scenario: str
    title: str
    phase: str
    faults: tuple[str, ...]
    alarm: str
    seconds: float
    silent: int


class JournalFollower:
    """An incremental reader of one run's journal, which tracks the progress of the run."""

    def __init__(self, folder: Path, key: str) -> None:
        self._folder, self._path = folder, folder / JOURNAL
        self.key = key
        self._offset = 0
        self._count = 0
        self._started: int | None = None
        self._roles: dict[str, str] = {}
        self._progress = Progress()
        self._scenario = folder.parent.name
        self._title = ""
        self.broken = False

    @property
    def ended(self) -> bool:
        """Whether the end of the run has been read from the journal."""
        return bool(self._progress.outcome)

    def current_state(self, *, now: int) -> RunInProgress:
        """Return the state of the run, based on the journal entries read so far."""
        idle_ns = now - (journal_mtime(self._folder) or 0)
        return RunInProgress(
            key=self.key,
            scenario=one_line(self._scenario),
            title=one_line(self._title) or one_line(self._scenario),
            phase="the journal is unreadable" if self.broken else one_line(str(self._progress.outcome or self._progress.phase)),
            faults=tuple(one_line(fault) for _, fault in self._progress.faults),
            alarm=truncate(one_line(self._progress.alarm), _MAX_TEXT_LENGTH),
            seconds=self._progress.elapsed,
            silent=idle_ns // 10**9 if idle_ns > MAX_SILENCE.ns else 0,
        )

    def more(self) -> list[LiveEvent]:
        """Read the new journal entries, and return the important events among them."""
        lines: list[LiveEvent] = []
        while not self.broken and (chunk := self._read_chunk()):
            entries, valid_bytes, _ = parse_lines(chunk, first=self._count)
            if valid_bytes == 0:
                break
            self._offset += valid_bytes
            self._count += len(entries)
            for entry in entries:
                self._apply_entry(entry, lines)
        return lines

    def _read_chunk(self) -> bytes:
        """Read the next chunk of complete lines from the journal.

        The journal is marked as broken if it is not a readable regular file, or if the first of these lines is invalid.
        """
        try:
            descriptor = os.open(self._path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
        except OSError:
            self.broken = True
            return b""
        with os.fdopen(descriptor, "rb") as file:
            if not stat.S_ISREG(os.fstat(file.fileno()).st_mode):
                self.broken = True
                return b""
            file.seek(self._offset)
            chunk = file.read(_CHUNK_BYTES)
            while chunk and b"\n" not in chunk and len(chunk) <= _MAX_LINE_BYTES and (extra := file.read(_CHUNK_BYTES)):
                chunk += extra
        complete = chunk[: chunk.rfind(b"\n") + 1]
        if complete:
            self.broken = parse_lines(complete[: complete.index(b"\n") + 1], first=self._count)[1] == 0
        return b"" if self.broken else complete

    def _apply_entry(self, entry: ev.Entry, lines: list[LiveEvent]) -> None:
        """Update the run's progress with a journal entry, and append the event to ``lines`` if it is important."""
        if self._started is None:
            self._started = entry.t
        if isinstance(entry.event, ev.RunStarted):
            plan = entry.event.plan
            self._roles, self._scenario, self._title = describe_targets(plan), plan.scenario.id, plan.scenario.title
            self._title += ", without its faults" if entry.event.control else ""
        self._progress = apply_entry(self._progress, entry)
        event = describe_event(entry.event, roles_by_node=self._roles, quiet=self._progress.quiet)
        if event.weight in ("main", "alarm"):
            lines.append(
                LiveEvent(
                    key=self.key,
                    seconds=round((entry.t - self._started) / 1e9, 1),
                    word=one_line(event.word),
                    text=truncate(one_line(event.text), _MAX_TEXT_LENGTH),
                    alarm=event.weight == "alarm",
                )
            )


def journal_mtime(folder: Path) -> int | None:
    """Return when a run's journal was last written, in wall-clock nanoseconds, or None if there is no journal."""
    try:
        status = (folder / JOURNAL).lstat()
    except OSError:
        return None
    return status.st_mtime_ns if stat.S_ISREG(status.st_mode) else None


def find_recent_runs(results: Path, *, now: int) -> list[tuple[str, Path]]:
    """Return the key and directory of each run whose journal changed within ``CRASHED_AFTER``, newest first."""
    found = [
        (at, folder.relative_to(results).as_posix(), folder)
        for out in _find_results_directories(results)
        for folder in _find_run_directories(out)
        if (at := journal_mtime(folder)) is not None and now - at < CRASHED_AFTER.ns
    ]
    return [(key, folder) for _, key, folder in sorted(found, reverse=True)[:MAX_RUNS]]


def _find_results_directories(root: Path) -> Iterator[Path]:
    """Yield the root and its direct subdirectories if they hold results, skipping linked subdirectories."""
    if (root / LOG).is_file():
        yield root
    try:
        children = sorted(root.iterdir())
    except OSError:
        return
    yield from (out for out in children if not out.is_symlink() and (out / LOG).is_file())


def _find_run_directories(results: Path) -> Iterator[Path]:
    """Yield the run directories with a journal in a results directory, skipping paths through symbolic links."""
    for journal in sorted(results.glob(f"runs/*/*/{JOURNAL}")):
        relative = journal.relative_to(results)
        if not any((results / part).is_symlink() for part in relative.parents if part.parts):
            yield journal.parent


class LiveUpdate(Struct, frozen=True, kw_only=True):
    """The state of each run in progress, and the events since the last update.

    Runs that had already ended when they were first seen contribute no events.
    """

    runs: tuple[RunInProgress, ...]
    lines: tuple[LiveEvent, ...]


class RunWatcher:
    """A poller that follows every run below a directory for one client. It needs no thread of its own."""

    def __init__(self, folder: Path, clock: Clock) -> None:
        self._folder, self._clock = folder, clock
        self._followers: dict[str, JournalFollower] = {}

    def poll(self) -> LiveUpdate:
        """Read the new journal entries of all recent runs, and return their states and new events.

        This never raises. A run whose journal cannot be read reports that in its state.
        """
        now = self._clock.wall_ns()
        recent = find_recent_runs(self._folder, now=now)
        known = self._followers
        self._followers = {key: known.get(key) or JournalFollower(folder, key) for key, folder in recent}
        followed = [(one, one.more()) for one in self._followers.values()]
        lines = [line for one, lines in followed if one.key in known or not one.ended for line in lines]
        runs = tuple(one.current_state(now=now) for one in self._followers.values() if not one.ended)
        return LiveUpdate(runs=runs, lines=tuple(lines))


def format_server_sent_events(update: LiveUpdate, *, last: tuple[RunInProgress, ...] | None) -> Iterator[str]:
    """Yield an update as server-sent events, or a keep-alive comment if nothing is new.

    ``last`` holds the run states that were sent previously.
    """
    for line in update.lines:
        yield f"event: line\ndata: {encode(line).decode()}\n\n"
    if update.runs != last:
        yield f"event: runs\ndata: {encode(update.runs).decode()}\n\n"
    elif not update.lines:
        yield ": nothing new\n\n"
