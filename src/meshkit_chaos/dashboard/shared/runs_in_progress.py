"""Follows runs in progress by reading their journals as they are written.

The input is a results directory, or a directory that contains several. The journals belong to other processes, so only complete
lines are read, in bounded chunks, and symbolic links are not followed. No lock is taken, because even a brief lock could
prevent a watchdog from taking over. A run is in progress while its journal has no end and was written to within the last hour.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from msgspec import Struct

from meshkit_chaos.campaign.log import LOG
from meshkit_chaos.clock import Clock
from meshkit_chaos.journal import events as ev
from meshkit_chaos.journal.store import JOURNAL, read_lines
from meshkit_chaos.report.escape import clipped, one_line
from meshkit_chaos.report.narrative import roles, tell
from meshkit_chaos.report.progress import Progress, advance
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.codec import encode

MAX_RUNS: Final = 50
"""The maximum number of runs that are followed at once. The newest are chosen."""
CRASHED_AFTER: Final = Duration.parse("1h")
"""The time without journal writes after which an unfinished run is considered crashed, and is no longer shown."""
MAX_SILENCE: Final = Duration.parse("30s")
"""The time without activity after which a watchdog ends a run."""
_PIECE: Final = 256 * 1024
_LONGEST_LINE: Final = 8 * 2**20
_LONGEST_TEXT: Final = 300


class LiveLine(Struct, frozen=True, kw_only=True):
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
        self._began: int | None = None
        self._roles: dict[str, str] = {}
        self._progress = Progress()
        self._scenario = folder.parent.name
        self._title = ""
        self.broken = False

    @property
    def ended(self) -> bool:
        """Whether the end of the run has been read from the journal."""
        return bool(self._progress.ended)

    def underway(self, *, now: int) -> RunInProgress:
        """Return the state of the run, based on the journal entries read so far."""
        quiet = now - (last_written(self._folder) or 0)
        return RunInProgress(
            key=self.key,
            scenario=one_line(self._scenario),
            title=one_line(self._title) or one_line(self._scenario),
            phase="the journal is unreadable" if self.broken else one_line(str(self._progress.ended or self._progress.phase)),
            faults=tuple(one_line(fault) for _, fault in self._progress.faults),
            alarm=clipped(one_line(self._progress.alarm), _LONGEST_TEXT),
            seconds=self._progress.elapsed,
            silent=quiet // 10**9 if quiet > MAX_SILENCE.ns else 0,
        )

    def more(self) -> list[LiveLine]:
        """Read the new journal entries, and return the important events among them."""
        lines: list[LiveLine] = []
        while not self.broken and (piece := self._piece()):
            entries, good, _ = read_lines(piece, first=self._count)
            if good == 0:
                break
            self._offset += good
            self._count += len(entries)
            for entry in entries:
                self._take(entry, lines)
        return lines

    def _piece(self) -> bytes:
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
            piece = file.read(_PIECE)
            while piece and b"\n" not in piece and len(piece) <= _LONGEST_LINE and (further := file.read(_PIECE)):
                piece += further
        whole = piece[: piece.rfind(b"\n") + 1]
        if whole:
            self.broken = read_lines(whole[: whole.index(b"\n") + 1], first=self._count)[1] == 0
        return b"" if self.broken else whole

    def _take(self, entry: ev.Entry, lines: list[LiveLine]) -> None:
        """Update the run's progress with a journal entry, and append the event to ``lines`` if it is important."""
        if self._began is None:
            self._began = entry.t
        if isinstance(entry.event, ev.RunStarted):
            plan = entry.event.plan
            self._roles, self._scenario, self._title = roles(plan), plan.scenario.id, plan.scenario.title
            self._title += ", without its faults" if entry.event.control else ""
        self._progress = advance(self._progress, entry)
        event = tell(entry.event, roles_by_node=self._roles, quiet=self._progress.quiet)
        if event.weight in ("main", "alarm"):
            lines.append(
                LiveLine(
                    key=self.key,
                    seconds=round((entry.t - self._began) / 1e9, 1),
                    word=one_line(event.word),
                    text=clipped(one_line(event.text), _LONGEST_TEXT),
                    alarm=event.weight == "alarm",
                )
            )


def last_written(folder: Path) -> int | None:
    """Return when a run's journal was last written, in wall-clock nanoseconds, or None if there is no journal."""
    try:
        found = (folder / JOURNAL).lstat()
    except OSError:
        return None
    return found.st_mtime_ns if stat.S_ISREG(found.st_mode) else None


def recent_runs(results: Path, *, now: int) -> list[tuple[str, Path]]:
    """Return the key and directory of each run whose journal changed within ``CRASHED_AFTER``, newest first."""
    found = [
        (at, folder.relative_to(results).as_posix(), folder)
        for out in _outs(results)
        for folder in _folders(out)
        if (at := last_written(folder)) is not None and now - at < CRASHED_AFTER.ns
    ]
    return [(key, folder) for _, key, folder in sorted(found, reverse=True)[:MAX_RUNS]]


def _outs(results: Path) -> Iterator[Path]:
    """Yield the root and its direct subdirectories if they hold results, skipping linked subdirectories."""
    if (results / LOG).is_file():
        yield results
    try:
        inside = sorted(results.iterdir())
    except OSError:
        return
    yield from (out for out in inside if not out.is_symlink() and (out / LOG).is_file())


def _folders(out: Path) -> Iterator[Path]:
    """Yield the run directories with a journal in a results directory, skipping paths through symbolic links."""
    for journal in sorted(out.glob(f"runs/*/*/{JOURNAL}")):
        inside = journal.relative_to(out)
        if not any((out / part).is_symlink() for part in inside.parents if part.parts):
            yield journal.parent


class LiveUpdate(Struct, frozen=True, kw_only=True):
    """The state of each run in progress, and the events since the last update.

    Runs that had already ended when they were first seen contribute no events.
    """

    runs: tuple[RunInProgress, ...]
    lines: tuple[LiveLine, ...]


class RunWatcher:
    """A poller that follows every run below a directory for one client. It needs no thread of its own."""

    def __init__(self, folder: Path, clock: Clock) -> None:
        self._folder, self._clock = folder, clock
        self._followers: dict[str, JournalFollower] = {}

    def look(self) -> LiveUpdate:
        """Read the new journal entries of all recent runs, and return their states and new events.

        This never raises. A run whose journal cannot be read reports that in its state.
        """
        now = self._clock.wall_ns()
        there = recent_runs(self._folder, now=now)
        known = self._followers
        self._followers = {key: known.get(key) or JournalFollower(folder, key) for key, folder in there}
        followed = [(one, one.more()) for one in self._followers.values()]
        lines = [line for one, lines in followed if one.key in known or not one.ended for line in lines]
        runs = tuple(one.underway(now=now) for one in self._followers.values() if not one.ended)
        return LiveUpdate(runs=runs, lines=tuple(lines))


def server_sent_events(look: LiveUpdate, *, last: tuple[RunInProgress, ...] | None) -> Iterator[str]:
    """Yield an update as server-sent events, or a keep-alive comment if nothing is new.

    ``last`` holds the run states that were sent previously.
    """
    for line in look.lines:
        yield f"event: line\ndata: {encode(line).decode()}\n\n"
    if look.runs != last:
        yield f"event: runs\ndata: {encode(look.runs).decode()}\n\n"
    elif not look.lines:
        yield ": nothing new\n\n"
