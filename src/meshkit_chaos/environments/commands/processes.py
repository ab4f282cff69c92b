"""Find an environment's processes in ``/proc`` by their marker, and signal them safely through a pidfd.

The marker is an environment variable that a member has from its first instruction, and that its children inherit. Any later
process can therefore find a member without a record of its pid. Programs that set their own process title (Redis, PostgreSQL,
nginx) overwrite their environment. They are identified by their stdout or stderr, which is the member's log, whose path also
contains the marker.
"""

import asyncio
import contextlib
import ctypes
import errno
import hashlib
import os
import signal
import sys
import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path
from typing import Final

from meshkit_chaos.base.clock import SystemClock

# Wrappers for Linux system calls that some Python builds lack. Each raises OSError, as the ``os`` functions do.
#
# A Python that was built for old systems, such as conda's, lacks them even if the running kernel supports them.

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


MARKER_VARIABLE: Final = "MESHKIT_CHAOS_MARKER"
MEMBER_VARIABLE: Final = "MESHKIT_CHAOS_MEMBER"
DATA_PREFIX: Final = "meshkit-chaos-"
"""The prefix of the name of an environment's data directory. The marker follows it."""
_PROC: Final = Path("/proc")
_DIGESTS: Final[dict[tuple[int, ...], str]] = {}
"""Cached file digests by device, inode, times and size. There is one entry per binary under test."""
_UNMARKED_GRACE_NS: Final = 5 * 10**9
"""A new process lacks its marker only between fork and exec."""
_POLL_S: Final = 0.005
_PF_EXITING: Final = 0x4


@dataclass(frozen=True, slots=True, kw_only=True)
class MarkedProcess:
    """A snapshot of a process that belongs to a member of an environment.

    ``started`` is in clock ticks since boot, and together with the pid identifies the process uniquely. ``state`` is the state
    letter of proc(5).
    """

    pid: int
    started: int
    state: str
    member: str

    @property
    def alive(self) -> bool:
        return self.state not in "ZXx"

    @property
    def stopped(self) -> bool:
        return self.state in "Tt"

    @property
    def identity(self) -> str:
        """The pid and start time as one string, which is unique even if the pid is reused."""
        return f"{self.pid}@{self.started}"


def _read_proc_file(pid: int | str, name: str) -> bytes:
    return read_small_file(f"/proc/{pid}/{name}")


def read_small_file(path: str) -> bytes:
    """Read a file, such as one in ``/proc``. Raises OSError.

    This runs for every process several times a second, and ``Path`` and a file object would triple the cost.
    """
    descriptor = os.open(path, os.O_RDONLY)
    try:
        data = b""
        while chunk := os.read(descriptor, 65_536):
            data += chunk
        return data
    finally:
        os.close(descriptor)


def _read_stat_fields(pid: int) -> list[str]:
    """Return the fields of ``/proc/<pid>/stat`` after the command name, or none if the process does not exist."""
    try:
        text = _read_proc_file(pid, "stat").decode(errors="replace")
    except OSError:
        return []
    return text.rpartition(")")[2].split()  # the command name may hold spaces and brackets


def read_process_stat(pid: int) -> tuple[str, int] | None:
    """Return the state letter and start time of a process, or None if it does not exist."""
    fields = _read_stat_fields(pid)
    return (fields[0], int(fields[19])) if fields else None


def has_capability(number: int) -> bool:
    """Return whether this process has the Linux capability with this number in its effective set."""
    status = Path("/proc/self/status").read_text(encoding="utf-8", errors="replace")
    effective = next((int(line.split()[1], 16) for line in status.splitlines() if line.startswith("CapEff:")), 0)
    return bool(effective >> number & 1)


def parent_pid(pid: int) -> int:
    """Return the pid of a process's current parent, or 0 if the process does not exist."""
    fields = _read_stat_fields(pid)
    return int(fields[1]) if fields else 0


def is_exiting(process: MarkedProcess) -> bool:
    """Return whether a process has begun to exit, but may still have open files.

    Its last thread closes them. That thread may wait for a disk long after the main thread has become a zombie.
    """
    if not (fields := _read_stat_fields(process.pid)):
        return False
    state, flags, threads, started = fields[0], int(fields[6]), int(fields[17]), int(fields[19])
    return started == process.started and bool(flags & _PF_EXITING) and (state not in "ZXx" or threads > 1)


def find_marked(marker: str) -> tuple[MarkedProcess, ...]:
    """Return every live process that is tagged with ``marker``, the unique id of a test environment, oldest first.

    Only processes that this user may inspect are found. A run calls this several times a second, so processes that have long
    been seen without the marker are not read again.
    """
    wanted, folder = f"{MARKER_VARIABLE}={marker}".encode(), f"{DATA_PREFIX}{marker}"
    unmarked, now = _unmarked_cache(marker), SystemClock().monotonic_ns()
    with os.scandir(_PROC) as entries:  # a reused pid gets another inode
        present = {(entry.name, entry.inode()) for entry in entries if entry.name.isdecimal()}
    for gone in unmarked.keys() - present:
        unmarked.pop(gone, None)
    found = []
    for process in present:
        since, last = unmarked.get(process, (now, now))
        if last - since > _UNMARKED_GRACE_NS:
            continue
        name = process[0]
        try:
            environ = _read_proc_file(name, "environ")
        except ProcessLookupError:  # a kernel thread, or a process that has ended
            unmarked[process] = (since, now)
            continue
        except OSError:
            continue
        variables = environ.split(b"\0") if wanted in environ else []
        member = _find_variable(variables, MEMBER_VARIABLE) if wanted in variables else _find_member_by_log(name, folder)
        if member is None:
            unmarked[process] = (since, now)
            continue
        unmarked.pop(process, None)
        stat = read_process_stat(int(name))
        if stat is not None:
            found.append(MarkedProcess(pid=int(name), started=stat[1], state=stat[0], member=member))
    return tuple(sorted((process for process in found if process.alive), key=lambda process: (process.started, process.pid)))


@lru_cache(maxsize=16)
def _unmarked_cache(marker: str) -> dict[tuple[str, int], tuple[int, int]]:
    """Return the cache of processes that do not belong to the environment with the id ``marker``, by pid and inode.

    It holds when each process was first and last seen without that id. The caller keeps the cache up to date.
    """
    del marker
    return {}


def _find_member_by_log(pid: str, folder: str) -> str | None:
    """Return the member whose log in the data directory ``folder`` is the process's stdout or stderr, or None."""
    for descriptor in ("1", "2"):
        try:
            path = os.readlink(f"/proc/{pid}/fd/{descriptor}")  # noqa: PTH115  # runs for every process
        except OSError:
            continue
        parts = path.removesuffix(" (deleted)").rsplit("/", 3)
        if len(parts) == 4 and parts[1] == folder and parts[3] == log_name(parts[2]):
            return parts[2]
    return None


def log_name(member: str) -> str:
    """Return the name of the file in a member's directory that receives its stdout and stderr."""
    return f"{member}.log"


def find_hidden(members: Mapping[str, tuple[str, ...]], *, data: str, children: Mapping[int, str]) -> tuple[MarkedProcess, ...]:
    """Return the members' running processes that a scan misses, because their identifying variables cannot be read.

    These are setuid or non-dumpable processes, and children of this process that overwrite their environment variables.
    ``members`` maps each name to its start arguments, ``data`` is the environment's own data directory, and ``children`` maps
    the pids of our children to member names.

    A process that is not our child is identified by its arguments, which every user may read, together with its real user or a
    reference to ``data``.
    """
    found = []
    for name in os.listdir(_PROC):  # noqa: PTH208  # as above
        pid = int(name) if name.isdecimal() else 0
        if not pid or not (_hides_its_marker(pid, data) if pid in children else _is_environ_forbidden(pid)):
            continue
        argv = read_argv(pid)  # empty for an exiting process, which also denies access
        member = argv and (children.get(pid) or _find_member_by_argv(pid, argv, members, data))
        stat = read_process_stat(pid)
        if member and stat is not None:
            found.append(MarkedProcess(pid=pid, started=stat[1], state=stat[0], member=member))
    return tuple(process for process in found if process.alive)


def _is_environ_forbidden(pid: int) -> bool:
    """Return whether permission to read a process's environment is denied. False if the process is gone."""
    try:
        os.close(os.open(f"/proc/{pid}/environ", os.O_RDONLY))
    except OSError as error:
        return isinstance(error, PermissionError)
    return False


def _hides_its_marker(pid: int, data: str) -> bool:
    """Return whether a child process can no longer be recognised as a member of the test environment.

    That is so if its environment variables are unreadable, or if it has overwritten the variable that tags it (the marker) and
    its output does not go to a member's log in the data directory ``data``.
    """
    try:
        variables = (_PROC / str(pid) / "environ").read_bytes()  # empty just after exec: then nothing is hidden yet
    except PermissionError:
        return True
    except OSError:
        return False
    if not variables or f"{MARKER_VARIABLE}=".encode() in variables:
        return False
    return _find_member_by_log(str(pid), Path(data).name) is None


def read_argv(pid: int) -> tuple[str, ...]:
    """Return the arguments of a process, which every user may read, or an empty tuple if it is gone."""
    try:
        return tuple((_PROC / str(pid) / "cmdline").read_bytes().decode(errors="replace").split("\0")[:-1])
    except OSError:
        return ()


def _find_member_by_argv(pid: int, args: tuple[str, ...], members: Mapping[str, tuple[str, ...]], data: str) -> str:
    """Return the member whose start arguments match a process's ``args``, or an empty string.

    The process must also refer to the data directory ``data``, or have been started by this user.
    """
    for member, argv in members.items():
        # a script's interpreter precedes its own arguments
        if argv and args[-len(argv) :] == argv and (any(data in arg for arg in args) or _is_started_by_this_user(pid)):
            return member
    return ""


def _is_started_by_this_user(pid: int) -> bool:
    """Return whether the real user of a process is this user, whatever its effective user is."""
    try:
        lines = (_PROC / str(pid) / "status").read_text(encoding="utf-8", errors="replace").splitlines()
    except OSError:
        return False
    return any(line.startswith("Uid:") and line.split()[1] == str(os.getuid()) for line in lines)


def _find_variable(variables: list[bytes], name: str) -> str:
    """Return the value of a variable in a list of ``NAME=value`` entries, or an empty string."""
    start = f"{name}=".encode()
    return next((item[len(start) :].decode(errors="replace") for item in variables if item.startswith(start)), "")


def signal_process(process: MarkedProcess, signum: signal.Signals) -> bool:
    """Send a signal to exactly this process, and return False if it is gone. A reused pid is never signalled."""
    try:
        descriptor = pidfd_open(process.pid)
    except ProcessLookupError:
        return False
    try:
        stat = read_process_stat(process.pid)  # read after pidfd_open, so both refer to the same process
        if stat is None or stat[1] != process.started:
            return False
        pidfd_send_signal(descriptor, signum)
    except ProcessLookupError:
        return False
    finally:
        os.close(descriptor)
    return True


def kill_all(marker: str, *, within_s: float) -> tuple[MarkedProcess, ...]:
    """SIGKILL every process that is tagged with ``marker``, a test environment's unique id, and return the survivors.

    This repeats until two scans in a row find none, because a process that is between fork and exec during the first scan does
    not have the marker yet.
    """
    empty_scans = 0
    survivors: tuple[MarkedProcess, ...] = ()
    for _ in range(max(1, int(within_s / _POLL_S))):
        _unmarked_cache(marker).clear()  # teardown relies on nothing that was seen earlier
        survivors = find_marked(marker)
        for process in survivors:
            signal_process(process, signal.SIGKILL)
        empty_scans = 0 if survivors else empty_scans + 1
        if empty_scans == 2:
            break
        time.sleep(_POLL_S if survivors else 4 * _POLL_S)
    return survivors


def kill_processes(targets: Iterable[MarkedProcess], *, within_s: float) -> tuple[MarkedProcess, ...]:
    """SIGKILL the given processes, and return the ones that survive ``within_s`` or that this user may not signal."""
    survivors = tuple(targets)
    for _ in range(max(1, int(within_s / _POLL_S))):
        for process in survivors:
            with contextlib.suppress(PermissionError):
                signal_process(process, signal.SIGKILL)
        survivors = tuple(process for process in survivors if _is_alive(process))
        if not survivors:
            break
        time.sleep(_POLL_S)
    return survivors


def _is_alive(process: MarkedProcess) -> bool:
    stat = read_process_stat(process.pid)
    return stat is not None and stat[1] == process.started and stat[0] not in "ZXx"


def binary_digest(pid: int) -> str:
    """Return the SHA-256 of the file that a process executes, even if it was replaced on disk; empty if unreadable.

    Each file is read once, however many processes execute it. On an event loop, call ``hash_new_binaries`` first.
    """
    try:
        if (version := _binary_version(pid)) not in _DIGESTS:
            with Path(f"/proc/{pid}/exe").open("rb") as file:
                _DIGESTS[version] = hashlib.file_digest(file, "sha256").hexdigest()
    except OSError:
        return ""
    return _DIGESTS[version]


async def hash_new_binaries(pids: Iterable[int]) -> bool:
    """Fill the cache of ``binary_digest`` in a thread, and return whether there was anything to hash.

    Hashing a large binary on the event loop would leave a gap in the samples, and so make the run inconclusive.
    """
    hashed = False
    for pid in pids:
        with contextlib.suppress(OSError):
            if _binary_version(pid) not in _DIGESTS:
                await asyncio.to_thread(binary_digest, pid)
                hashed = True
    return hashed


def _binary_version(pid: int) -> tuple[int, int, int, int, int]:
    stat = os.stat(f"/proc/{pid}/exe")  # noqa: PTH116  # runs often, and follows the magic link to the open file itself
    return stat.st_dev, stat.st_ino, stat.st_mtime_ns, stat.st_ctime_ns, stat.st_size


def configuration_digest(pid: int) -> str:
    """Return the SHA-256 of a process's argument list, or an empty string if it cannot be read."""
    try:
        return hashlib.sha256((_PROC / str(pid) / "cmdline").read_bytes()).hexdigest()
    except OSError:
        return ""


def signal_took_effect(process: MarkedProcess, signum: signal.Signals) -> bool:
    """Return whether a process is in the state that the signal should cause: stopped, continued or dead."""
    match signum:
        case signal.SIGSTOP:
            return process.stopped
        case signal.SIGCONT:
            return not process.stopped
        case _:
            return not process.alive
