"""A launcher script that enters a member's network namespace and execs a program there.

It runs as ``python -I -S enter.py REPORT NAMESPACES HOSTS USER PROGRAM ARGUMENT…`` and imports little. ``REPORT`` is the
descriptor of a pipe, and ``NAMESPACES`` are descriptors of namespaces, with the user namespace first if there is one. ``HOSTS``
replaces ``/etc/hosts``, and ``USER`` is ``UID:GID:GROUP,GROUP``. The pipe closes on a successful exec. Anything written to it
before that explains a failure.
"""

import ctypes
import os
import sys

_CLONE_NEWNS = 0x00020000
_MS_REC_PRIVATE = 0x4000 | 0x40000
_MS_BIND = 0x1000


def _raise_on_error(result: int, call: str) -> None:
    """Raise OSError from ``errno`` if a C library call returned a non-zero result."""
    if result != 0:
        number = ctypes.get_errno()
        raise OSError(number, f"{call}: {os.strerror(number)}")


def main(error_fd: int, namespaces: list[int], hosts: str, user: str, command: list[str]) -> None:
    """Enter the namespaces with these descriptors, switch to ``user``, and exec ``command``.

    ``user`` is ``UID:GID:GROUP,…``, or empty for no change. The file ``hosts``, if given, replaces ``/etc/hosts``. ``error_fd``
    is a pipe that closes on a successful exec.
    """
    os.set_inheritable(error_fd, False)
    libc = ctypes.CDLL(None, use_errno=True)
    for descriptor in namespaces:
        _raise_on_error(libc.setns(descriptor, 0), "setns")
        os.close(descriptor)
    if hosts:
        _raise_on_error(libc.unshare(_CLONE_NEWNS), "unshare")
        _raise_on_error(libc.mount(None, b"/", None, _MS_REC_PRIVATE, None), "mount")
        _raise_on_error(libc.mount(hosts.encode(), b"/etc/hosts", None, _MS_BIND, None), "mount")
    if user:
        uid, gid, groups = user.split(":")
        os.setgroups([int(group) for group in groups.split(",")])
        os.setresgid(int(gid), int(gid), int(gid))
        os.setresuid(int(uid), int(uid), int(uid))
    program, *argv = command
    os.execvp(program, argv)  # noqa: S606  # the user's own command, run without a shell


if __name__ == "__main__":
    pipe = int(sys.argv[1])
    try:
        main(pipe, [int(word) for word in sys.argv[2].split(",")], sys.argv[3], sys.argv[4], sys.argv[5:])
    except OSError as error:
        os.write(pipe, str(error).encode())
        sys.exit(127)
