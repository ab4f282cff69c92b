"""Read a process's open files, memory mappings and user from ``/proc``. A process that is gone gives empty results."""

import contextlib
import os
from dataclasses import dataclass

from meshkit_chaos.environments.commands.processes import read_small_file


@dataclass(frozen=True, slots=True, kw_only=True)
class MemoryMapping:
    """One line of ``/proc/PID/maps``. ``path`` is empty for anonymous memory."""

    start: int
    end: int
    writable: bool
    inode: int
    path: str


def read_proc_text(pid: int, name: str) -> str:
    """Return the content of ``/proc/<pid>/<name>``, or an empty string if it is unreadable."""
    try:
        return read_small_file(f"/proc/{pid}/{name}").decode(errors="replace")
    except OSError:
        return ""


def read_memory_mappings(pid: int) -> list[MemoryMapping]:
    found = []
    for line in read_proc_text(pid, "maps").splitlines():
        addresses, rights, _, _, inode, *path = line.split(maxsplit=5)
        start, end = (int(address, 16) for address in addresses.split("-"))
        found.append(MemoryMapping(start=start, end=end, writable="w" in rights, inode=int(inode), path="".join(path)))
    return found


def open_files(pid: int) -> dict[int, str]:
    """Return a process's open files by descriptor number, each as a path or a name such as ``socket:[INODE]``."""
    found: dict[int, str] = {}
    with contextlib.suppress(OSError), os.scandir(f"/proc/{pid}/fd") as entries:
        for entry in entries:
            with contextlib.suppress(OSError):
                found[int(entry.name)] = os.readlink(entry.path)  # noqa: PTH115  # thousands of names
    return found


def status_numbers(pid: int, field: str) -> tuple[int, ...]:
    """Return the numbers in one field of ``/proc/PID/status``, such as ``Uid``."""
    lines = (line.split() for line in read_proc_text(pid, "status").splitlines())
    return next((tuple(map(int, words[1:])) for words in lines if words[:1] == [f"{field}:"]), ())


def stat_field(pid: int, number: int) -> int:
    """Return a numeric field of ``/proc/PID/stat``, numbered as in proc(5), or 0 if the process is gone."""
    fields = read_proc_text(pid, "stat").rpartition(")")[2].split()
    return int(fields[number - 3]) if fields else 0
