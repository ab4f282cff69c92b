"""Wrappers for Linux system calls that some Python builds lack. Each raises OSError, as the ``os`` functions do.

A Python that was built for old systems, such as conda's, lacks them even if the running kernel supports them.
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
    """Open a descriptor that refers to this exact process, even after its pid is reused."""
    return _call_libc("syscall", _PIDFD_OPEN, pid, 0)


def pidfd_send_signal(pidfd: int, signum: int) -> None:
    """Send a signal to the process that a pidfd refers to."""
    _call_libc("syscall", _PIDFD_SEND_SIGNAL, pidfd, signum, None, 0)


def pidfd_getfd(pidfd: int, descriptor: int) -> int:
    """Duplicate a file descriptor of the process that a pidfd refers to."""
    return _call_libc("syscall", _PIDFD_GETFD, pidfd, descriptor, 0)


def memfd_create(name: str) -> int:
    """Create an anonymous in-memory file and return its descriptor."""
    return _call_libc("memfd_create", name.encode(), _MFD_CLOEXEC)


def die_with_parent(parent: int, signum: signal.Signals = signal.SIGKILL) -> None:
    """Make the kernel signal this process when its ``parent`` process exits, or signal it now if that has happened."""
    _call_libc("prctl", _PR_SET_PDEATHSIG, int(signum), 0, 0, 0)
    if os.getppid() != parent:
        os.kill(os.getpid(), signum)


def _call_libc(name: str, *arguments: int | bytes | None) -> int:
    """Call a C library function by name. Raises OSError if it fails or does not exist."""
    function = getattr(ctypes.CDLL(None, use_errno=True), name, None) if sys.platform == "linux" else None
    if function is None:
        raise OSError(errno.ENOSYS, os.strerror(errno.ENOSYS))
    result = int(function(*arguments))
    if result < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    return result
