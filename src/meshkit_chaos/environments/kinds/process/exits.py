"""The exit codes of members' main processes, including daemons that are not our children."""

import contextlib
import fcntl
import os
import struct
import subprocess
import weakref
from collections import defaultdict, deque
from collections.abc import Collection
from typing import Final

from meshkit_chaos.environments.commands.processes import pidfd_open
from meshkit_chaos.environments.kinds.process.procfs import stat_field

_EXIT_STATUS_FIELD: Final = 52
# From linux/pidfd.h. Linux keeps the wait status of any process in its pidfd since 6.15.
_PIDFD_GET_INFO: Final = 0xC040FF0B
_PIDFD_INFO_EXIT: Final = 1 << 3
_PIDFD_INFO: Final = struct.Struct("Q52xi")


class _MainProcess:
    """A member's main process, of which the exit code can still be read after it has gone."""

    def __init__(self, pid: int, child: subprocess.Popen[bytes] | None) -> None:
        self.pid, self._child, self._pidfd = pid, child, -1
        if child is None:
            with contextlib.suppress(OSError):
                self._pidfd = pidfd_open(pid)
                weakref.finalize(self, os.close, self._pidfd)

    def read_status(self) -> int | None:
        """Return the exit code, the negative number of the fatal signal, or None if neither is known."""
        if self._child is not None:
            return self._child.poll()
        if status := stat_field(self.pid, _EXIT_STATUS_FIELD):  # init can take seconds to reap it
            return os.waitstatus_to_exitcode(status)
        try:
            mask, status = _PIDFD_INFO.unpack(fcntl.ioctl(self._pidfd, _PIDFD_GET_INFO, _PIDFD_INFO.pack(_PIDFD_INFO_EXIT, 0)))
        except OSError, ValueError:
            return None
        return os.waitstatus_to_exitcode(status) if mask & _PIDFD_INFO_EXIT else None


class ExitCodes:
    """Follows the main process of each member from scan to scan."""

    def __init__(self) -> None:
        self._newest: defaultdict[str, deque[_MainProcess]] = defaultdict(lambda: deque(maxlen=2))

    def follow(self, member: str, pid: int, child: subprocess.Popen[bytes] | None) -> None:
        """Note a member's current main process, which is a ``child`` if we started it."""
        if all(known.pid != pid for known in self._newest[member]):
            self._newest[member].append(_MainProcess(pid, child))

    def last(self, member: str, *, running: Collection[int]) -> int | None:
        """Return the exit code of a member's newest main process that is not ``running``, as a shell reports it."""
        ended = next((process for process in reversed(self._newest[member]) if process.pid not in running), None)
        status = ended.read_status() if ended is not None else None
        return 128 - status if status is not None and status < 0 else status
