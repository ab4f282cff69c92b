"""Record the arguments that each member was last launched with, for the configuration digest of its fingerprint.

A process's arguments in ``/proc`` are unreliable: servers overwrite them with a title, wrappers exec other programs, and an
interpreter puts its own arguments first. They are used only for a process that something else started in the member's place.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from meshkit_chaos.environments import process_lookup_by_marker
from meshkit_chaos.environments.kinds.process.procfs import stat_field
from meshkit_chaos.environments.process_lookup_by_marker import MarkedProcess

_FOLDER: Final = ".launches"
_SESSION_FIELD: Final = 6
_RECORD_BYTES: Final = 512
"""A record is overwritten in place at a fixed size, so that a restart needs no free disk space."""


class LaunchRecords:
    """Files in the environment's data directory with the argument digest and session ids of each member's last launch."""

    def __init__(self, data: Path) -> None:
        self._folder = data / _FOLDER

    def record(self, member: str, argv: Sequence[str], *, pid: int) -> None:
        """Record the arguments of a member that was launched as the leader of a new session."""
        digest = hashlib.sha256(b"".join(os.fsencode(word) + b"\0" for word in argv)).hexdigest()
        self._write_record(member, [digest, str(pid)])

    def add_sessions(self, member: str, running: Iterable[MarkedProcess]) -> None:
        """Add the Unix session ids of a member's ``running`` processes to the record of its last launch.

        A daemon may have left the session that it was launched in, and must still be recognised as part of that launch.
        """
        if known := self._read_record(member):
            self._write_record(member, [*known, *(str(stat_field(process.pid, _SESSION_FIELD)) for process in running)])

    def configuration_digest(self, main: MarkedProcess) -> str:
        """Return the hash of the command line that a member was launched with, to detect configuration changes.

        If the ``main`` process does not come from the recorded launch, its own command line is hashed instead.
        """
        known = self._read_record(main.member)
        return (
            known[0]
            if str(stat_field(main.pid, _SESSION_FIELD)) in known[1:]
            else process_lookup_by_marker.configuration_digest(main.pid)
        )

    def _read_record(self, member: str) -> list[str]:
        """Return a member's launch digest followed by its session ids, or an empty list if there is no record."""
        try:
            return (self._folder / member).read_text(encoding="ascii").split()
        except OSError:
            return []

    def _write_record(self, member: str, fields: Iterable[str]) -> None:
        """Overwrite the record of a member's last launch (argument digest and session ids), ignoring errors.

        Without a record, the process's own arguments are compared, which errs on the side of reporting the member as changed.
        """
        with contextlib.suppress(OSError):
            self._folder.mkdir(exist_ok=True, mode=0o700)
            descriptor = os.open(self._folder / member, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o600)
            try:
                os.pwrite(descriptor, " ".join(dict.fromkeys(fields)).ljust(_RECORD_BYTES)[:_RECORD_BYTES].encode(), 0)
            finally:
                os.close(descriptor)
