"""System calls that Python 3.11 has no function for: entering and creating namespaces, and opening TUN devices.

Failures raise OSError with the name of the call.
"""

from __future__ import annotations

import ctypes
import fcntl
import os
import struct
from pathlib import Path
from typing import Final

CLONE_NEWUSER: Final = 0x10000000
CLONE_NEWNET: Final = 0x40000000
TUN: Final = Path("/dev/net/tun")
OWN_NETWORK: Final = Path("/proc/thread-self/ns/net")
OWN_USER: Final = Path("/proc/thread-self/ns/user")
_TUNSETIFF: Final = 0x400454CA
_IFF_TUN_NO_PI: Final = 0x0001 | 0x1000
_PR_SET_TIMERSLACK: Final = 29
_LIBC: Final = ctypes.CDLL(None, use_errno=True)


def _raise_on_error(result: int, call: str) -> None:
    """Raise OSError from ``errno`` if a C library call returned a non-zero result."""
    if result != 0:
        number = ctypes.get_errno()
        raise OSError(number, f"{call}: {os.strerror(number)}")


def enter_namespace(namespace: int, kind: int) -> None:
    """Move the calling thread into the namespace that a descriptor refers to."""
    _raise_on_error(_LIBC.setns(namespace, kind), "setns")


def unshare_namespace(kind: int) -> None:
    """Move the calling thread into a new namespace of the given kind."""
    _raise_on_error(_LIBC.unshare(kind), "unshare")


def enter_new_user_namespace() -> None:
    """Enter a new user namespace in which this user keeps its ids and may administer the networks that it creates.

    The process must have a single thread.
    """
    user, group = os.geteuid(), os.getegid()
    unshare_namespace(CLONE_NEWUSER)
    for name, text in (("setgroups", "deny"), ("uid_map", f"{user} {user} 1"), ("gid_map", f"{group} {group} 1")):
        try:
            (Path("/proc/self") / name).write_text(text, encoding="ascii")
        except OSError as error:
            raise OSError(error.errno, f"{name} of a user namespace: {error.strerror}") from error


def open_tun(name: str) -> int:
    """Create a TUN device in the calling thread's network namespace. It exists as long as the descriptor is open."""
    descriptor = os.open(TUN, os.O_RDWR | os.O_NONBLOCK | os.O_CLOEXEC)
    try:
        fcntl.ioctl(descriptor, _TUNSETIFF, struct.pack("16sH22x", name.encode(), _IFF_TUN_NO_PI))
    except OSError as error:
        os.close(descriptor)
        raise OSError(error.errno, error.strerror, str(TUN)) from error
    return descriptor


def minimise_timer_slack() -> None:
    """Make this thread's timers fire on time, instead of up to 50 µs late to save power."""
    _LIBC.prctl(_PR_SET_TIMERSLACK, 1, 0, 0, 0)
