"""Fill a member's dedicated disk with a file until only a given amount is free. Deleting the file needs no space."""

from __future__ import annotations

import contextlib
import errno
import os
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Final

from meshkit_chaos.environments.kinds.process.conditions.groups import number_in, words_in
from meshkit_chaos.environments.kinds.process.conditions.holder import Held
from meshkit_chaos.environments.kinds.process.conditions.refusals import NO_SPACE, count_from_now, logged_refusals
from meshkit_chaos.environments.kinds.process.inspection import open_files, proc_text
from meshkit_chaos.environments.kinds.process.own_disk import has_disk, lacking_for_disks
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults import Condition, DiskFill
from meshkit_chaos.faults.figures import Figure

_FILE: Final = ".filled-by-meshkit-chaos"
_THEN: Final = "left"
_BLOCK: Final = 4096


class FullDisks:
    """The condition handler that fills a member's dedicated disk, as a ``DiskFill`` specifies."""

    def lacking(self) -> str:
        return lacking_for_disks()

    def variables(self, member: Held) -> Mapping[str, str]:
        del member
        return {}

    async def apply(self, member: Held, conditions: Sequence[Condition]) -> None:
        left = min((one.left for one in conditions if isinstance(one, DiskFill)), default=None)
        file = Path(member.spec.folder) / _FILE
        try:
            if left is None:
                file.unlink(missing_ok=True)
            elif has_disk(file.parent):
                _leave(file, left, member)
            else:
                raise EnvironmentProblem(f"{member.spec.name} has no disk of its own, and a shared disk is never filled")
        except OSError as error:
            raise EnvironmentProblem(f"the disk of {member.spec.name} cannot be filled or freed: {error.strerror}") from error

    async def look(self, member: Held) -> Mapping[Figure, float] | None:
        file = Path(member.spec.folder) / _FILE
        if not file.exists():
            return None
        room = _room(file.parent)
        return {
            Figure.FREE_BYTES_AT_INJECTION: float(number_in(member.notes / _THEN)),
            Figure.FREE_BYTES: float(room),
            Figure.DISK_FILLED: float(file.stat().st_size),
            Figure.REJECTED_CALLS: float(logged_refusals(member, NO_SPACE) + (0 if room else _stuck_files(member))),
        }

    def end(self, member: Held) -> Sequence[str]:
        del member
        return ()


def _room(folder: Path) -> int:
    seen = os.statvfs(folder)
    return seen.f_bavail * seen.f_frsize


def _stuck_files(member: Held) -> int:
    """Return how many files and directories the member failed to extend on its full disk.

    A rejected write still updates the modification time. Writes that need no new block succeed and are not counted: appends
    that end inside a block, and writes into the middle of a file.
    """
    stuck = set()
    with contextlib.suppress(OSError):
        since, folder = (member.notes / _THEN).stat().st_mtime_ns, Path(member.spec.folder)
        for path in (folder, *folder.rglob("*")):
            with contextlib.suppress(FileNotFoundError):
                if (found := path.lstat()).st_mtime_ns > since and found.st_size % _BLOCK == 0:
                    stuck.add((str(path), found.st_size))
    positions = _positions(member) if stuck else {}
    return sum(positions.get(path, size) >= size for path, size in stuck)


def _positions(member: Held) -> dict[str, float]:
    """Return the member's offset in each of its open files, by path. The offset is infinite in append mode."""
    found: dict[str, float] = {}
    for process in member.processes:
        for descriptor, path in open_files(process.pid).items():
            if path.startswith(member.spec.folder) and (words := proc_text(process.pid, f"fdinfo/{descriptor}").split()):
                position = float("inf") if int(words[3], 8) & os.O_APPEND else int(words[1])
                found[path] = max(position, found.get(path, 0))
    return found


def _leave(file: Path, left: int, member: Held) -> None:
    """Grow or shrink the filler file so that ``left`` bytes stay free on the member's disk.

    This is done once per amount. Space that the member frees or uses afterwards is not compensated for.
    """
    notes = member.notes
    noted = [int(word) for word in words_in(notes / _THEN)[1:]] if file.exists() else []
    if noted == [left]:
        return
    count_from_now(member)
    if noted and noted[0] < left:
        os.truncate(file, max(0, file.stat().st_size - (left - noted[0])))
    else:
        _fill(file, left)
    (notes / _THEN).write_text(f"{_room(file.parent)} {left}", encoding="ascii")


def _fill(file: Path, left: int) -> None:
    """Extend the filler file until only ``left`` bytes are free on its file system."""
    descriptor = os.open(file, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:

        def take(size: int) -> None:
            os.posix_fallocate(descriptor, os.fstat(descriptor).st_size, size)

        take_all_but(left, room=lambda: _room(file.parent), take=take)
    finally:
        os.close(descriptor)


def take_all_but(left: int, *, room: Callable[[], int], take: Callable[[int], None]) -> None:
    """Allocate disk space by calling ``take`` until ``free_bytes`` reports at most ``left`` bytes.

    A file system may need some space for itself, and sometimes rejects a large allocation although it would fit. Smaller
    allocations are tried then.
    """
    at_once = room()
    while at_once and (before := room()) > left:
        at_once = min(at_once, before - left)
        try:
            take(at_once)
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise
        if room() == before:
            at_once = max(at_once // 2, _BLOCK) if at_once > _BLOCK else 0
