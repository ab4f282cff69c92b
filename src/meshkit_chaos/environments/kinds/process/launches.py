"""What each member was last launched with, for the configuration digest of its fingerprint.

A process's arguments in ``/proc`` do not show that: servers overwrite them with a title, wrappers exec other programs, and an
interpreter puts its own words first. They count only for a process that somebody else started in the member's place.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from meshkit_chaos.environments import processes
from meshkit_chaos.environments.kinds.process.inspection import stat_field
from meshkit_chaos.environments.processes import MarkedProcess

_FOLDER: Final = ".launches"
_SESSION: Final = 6
_NOTE_SIZE: Final = 512
"""A note is overwritten in place at a fixed size, so that a restart needs no free disk space."""


class Launches:
    """Notes in the environment's data folder: for each member, a digest and the sessions of the launch."""

    def __init__(self, data: Path) -> None:
        self._folder = data / _FOLDER

    def record(self, member: str, argv: Sequence[str], *, pid: int) -> None:
        """A member was launched as the leader of a new session."""
        digest = hashlib.sha256(b"".join(os.fsencode(word) + b"\0" for word in argv)).hexdigest()
        self._write(member, [digest, str(pid)])

    def adopt(self, member: str, running: Iterable[MarkedProcess]) -> None:
        """The launch has finished: these processes belong to it, even if a daemon has left the session."""
        if known := self._read(member):
            self._write(member, [*known, *(str(stat_field(process.pid, _SESSION)) for process in running)])

    def configuration_digest(self, main: MarkedProcess) -> str:
        known = self._read(main.member)
        return known[0] if str(stat_field(main.pid, _SESSION)) in known[1:] else processes.configuration_digest(main.pid)

    def _read(self, member: str) -> list[str]:
        try:
            return (self._folder / member).read_text(encoding="ascii").split()
        except OSError:
            return []

    def _write(self, member: str, words: Iterable[str]) -> None:
        """Without a note the process's own arguments are compared, which errs on the side of dirty."""
        with contextlib.suppress(OSError):
            self._folder.mkdir(exist_ok=True, mode=0o700)
            descriptor = os.open(self._folder / member, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o600)
            try:
                os.pwrite(descriptor, " ".join(dict.fromkeys(words)).ljust(_NOTE_SIZE)[:_NOTE_SIZE].encode(), 0)
            finally:
                os.close(descriptor)
