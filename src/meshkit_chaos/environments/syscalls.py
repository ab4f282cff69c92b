"""Linux system calls that not every Python has a function for. Each raises OSError as those of ``os`` do.

A Python that was built for old systems, such as conda's, lacks them whatever the kernel that it runs on can do.
"""

from __future__ import annotations

import ctypes
import errno
import os
import signal
import sys
from typing import Final

# the same on every architecture
_PIDFD_SEND_SIGNAL: Final = 424
_PIDFD_OPEN: Final = 434
_PIDFD_GETFD: Final = 438
_MFD_CLOEXEC: Final = 1
_PR_SET_PDEATHSIG: Final = 1


def pidfd_open(pid: int) -> int:
    """A descriptor that names this very process, also after its pid was reused."""
    return _call("syscall", _PIDFD_OPEN, pid, 0)


def pidfd_send_signal(process: int, number: int) -> None:
    """Signal the process that a pidfd names."""
    _call("syscall", _PIDFD_SEND_SIGNAL, process, number, None, 0)


def pidfd_getfd(process: int, descriptor: int) -> int:
    """A copy of a descriptor of the process that a pidfd names."""
    return _call("syscall", _PIDFD_GETFD, process, descriptor, 0)


def memfd_create(name: str) -> int:
    """The descriptor of a new file that is on no disk."""
    return _call("memfd_create", name.encode(), _MFD_CLOEXEC)


def die_with_parent(parent: int, number: signal.Signals = signal.SIGKILL) -> None:
    """Have this process get the signal as soon as its parent ends, or now if that has happened already."""
    _call("prctl", _PR_SET_PDEATHSIG, int(number), 0, 0, 0)
    if os.getppid() != parent:
        os.kill(os.getpid(), number)


def _call(name: str, *arguments: int | bytes | None) -> int:
    function = getattr(ctypes.CDLL(None, use_errno=True), name, None) if sys.platform == "linux" else None
    if function is None:
        raise OSError(errno.ENOSYS, os.strerror(errno.ENOSYS))
    result = int(function(*arguments))
    if result < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    return result
