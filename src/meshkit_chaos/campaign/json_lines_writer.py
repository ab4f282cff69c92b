"""An append-only JSON Lines file. Each line is written completely or not at all, and is synced to disk."""

from __future__ import annotations

import contextlib
import os
from pathlib import Path

from meshkit_chaos.durable_files import make_folders, sync_folder
from meshkit_chaos.errors import JournalUnwritable

_HINT = "free some disk space, or choose another --out directory"


class JsonLinesWriter:
    """A durable, append-only writer of a JSON Lines file.

    The file must not exist, unless ``resumed`` is set. A resumed writer continues after the last complete line.
    """

    def __init__(self, path: Path, *, resumed: bool = False) -> None:
        self._path = path
        new = 0 if resumed else os.O_CREAT | os.O_EXCL
        try:
            make_folders(path.parent)
            if resumed:
                _truncate_partial_line(path)
            self._descriptor = os.open(path, os.O_WRONLY | os.O_APPEND | new, 0o600)
            sync_folder(path.parent)
        except OSError as error:
            raise JournalUnwritable(f"{path} cannot be created: {error.strerror}", hint="choose another --out") from error

    def append(self, line: bytes) -> None:
        """Append a line and sync it to disk. On failure, remove the partial line and raise JournalUnwritable."""
        data = line + b"\n"
        before = os.fstat(self._descriptor).st_size
        try:
            while data:  # a nearly full disk may accept only a part
                data = data[os.write(self._descriptor, data) :]
            os.fsync(self._descriptor)
        except OSError as error:
            with contextlib.suppress(OSError):
                os.ftruncate(self._descriptor, before)
            raise JournalUnwritable(f"{self._path} cannot be written: {error.strerror}", hint=_HINT) from error

    def close(self) -> None:
        os.close(self._descriptor)


def _truncate_partial_line(path: Path) -> None:
    """Remove the last line of the file if it has no final newline."""
    whole = path.read_bytes().rpartition(b"\n")
    if whole[2]:
        os.truncate(path, len(whole[0]) + len(whole[1]))
