"""Close a member's open TCP connections through duplicates of its sockets, as if it had closed them itself.

This needs permission to inspect the member's processes, and works in any network namespace. Listening sockets stay open.
"""

import contextlib
import errno
import os
import socket
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

from meshkit_chaos.environments.commands.processes import MarkedProcess, pidfd_getfd, pidfd_open, read_process_stat

_SOCKET: Final = "socket:"


def disconnect_unavailable_reason() -> str:
    """Return why other processes' connections cannot be closed on this machine, or an empty string if they can."""
    with socket.socket() as test_socket:
        try:
            os.close(_duplicate_descriptor(os.getpid(), test_socket.fileno()))
        except (OSError, AttributeError) as error:
            return f"the connections of other processes cannot be closed on this machine (pidfd_getfd: {error})"
    return ""


def disconnect(processes: Iterable[MarkedProcess]) -> int:
    """Shut down the TCP connections of these processes and return how many. Raises OSError if that is not permitted."""
    return sum(_shut_down(connection) for process in processes for connection in _iter_sockets(process))


def _iter_sockets(process: MarkedProcess) -> Iterator[socket.socket]:
    """Yield a duplicate of each socket of a process. Each duplicate is closed when the next one is requested."""
    try:
        descriptors = [int(link.name) for link in Path(f"/proc/{process.pid}/fd").iterdir() if _is_socket(link)]
    except FileNotFoundError, ProcessLookupError:
        return
    found = read_process_stat(process.pid)
    if found is None or found[1] != process.started:
        return
    for descriptor in descriptors:
        try:
            copy = _duplicate_descriptor(process.pid, descriptor)
        except ProcessLookupError, FileNotFoundError:
            return
        except OSError as error:
            if error.errno == errno.EBADF:  # closed in the meantime
                continue
            raise
        with socket.socket(fileno=copy) as connection:
            yield connection


def _is_socket(link: Path) -> bool:
    with contextlib.suppress(OSError):
        return str(link.readlink()).startswith(_SOCKET)
    return False


def _duplicate_descriptor(pid: int, descriptor: int) -> int:
    """Duplicate another process's file descriptor into this process."""
    pidfd = pidfd_open(pid)
    try:
        return pidfd_getfd(pidfd, descriptor)
    finally:
        os.close(pidfd)


def _shut_down(connection: socket.socket) -> bool:
    """Shut down a socket if it is a connected TCP socket, and return whether it was."""
    if connection.family not in {socket.AF_INET, socket.AF_INET6} or connection.type != socket.SOCK_STREAM:
        return False
    try:
        connection.getpeername()
        connection.shutdown(socket.SHUT_RDWR)
    except OSError:
        return False
    return True
