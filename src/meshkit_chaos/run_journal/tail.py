"""Follows a journal that another process is writing."""

from __future__ import annotations

import contextlib
from pathlib import Path

from meshkit_chaos.run_journal import events as ev
from meshkit_chaos.run_journal.append_only_file_io import JOURNAL, parse_lines
from meshkit_chaos.run_journal.completed_run_data import Record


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
