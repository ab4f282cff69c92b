"""Fill a member's dedicated disk with a file until only a given amount is free. Deleting the file needs no space."""

import contextlib
import errno
import os
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.process.disk import disks_unavailable_reason, has_disk, sync_own_change
from meshkit_chaos.environments.kinds.process.impairments.cgroups import read_number, read_words
from meshkit_chaos.environments.kinds.process.impairments.handler import MemberContext
from meshkit_chaos.environments.kinds.process.impairments.log_errors import (
    NO_SPACE,
    count_logged_errors,
    save_log_offset,
)
from meshkit_chaos.environments.kinds.process.procfs import open_files, read_proc_text
from meshkit_chaos.faults import Condition, DiskFill
from meshkit_chaos.faults.conditions import Figure

FILLER_FILE: Final = ".filled-by-meshkit-chaos"
_FILL_RECORD: Final = "left"
_BLOCK: Final = 4096


class FullDiskHandler:
    """The fault handler that fills a member's dedicated disk until only a given amount is free."""

    def unavailable_reason(self) -> str:
        return disks_unavailable_reason()

    def variables(self, member: MemberContext) -> Mapping[str, str]:
        del member
        return {}

    async def apply(self, member: MemberContext, conditions: Sequence[Condition]) -> None:
        """Fill a member's dedicated disk as the strictest fault in ``conditions`` requires, or free it if there is none."""
        left = min((item.left for item in conditions if isinstance(item, DiskFill)), default=None)
        file = Path(member.spec.folder) / FILLER_FILE
        try:
            if left is None:
                file.unlink(missing_ok=True)
            elif has_disk(file.parent):
                _resize_filler(file, left, member)
            else:
                raise EnvironmentProblem(f"{member.spec.name} has no disk of its own, and a shared disk is never filled")
            sync_own_change(file.parent)
        except OSError as error:
            raise EnvironmentProblem(f"the disk of {member.spec.name} cannot be filled or freed: {error.strerror}") from error

    async def measure(self, member: MemberContext) -> Mapping[Figure, float] | None:
        """Measure the free space and the failed writes on a member's filled disk. Returns None if it is not filled."""
        file = Path(member.spec.folder) / FILLER_FILE
        if not file.exists():
            return None
        free = _free_bytes(file.parent)
        return {
            Figure.FREE_BYTES_AT_INJECTION: float(read_number(member.notes / _FILL_RECORD)),
            Figure.FREE_BYTES: float(free),
            Figure.DISK_FILLED: float(file.stat().st_size),
            Figure.REJECTED_CALLS: float(count_logged_errors(member, NO_SPACE) + (0 if free else _count_stuck_files(member))),
        }

    def end(self, member: MemberContext) -> Sequence[str]:
        del member
        return ()


def _free_bytes(folder: Path) -> int:
    stats = os.statvfs(folder)
    return stats.f_bavail * stats.f_frsize


def _count_stuck_files(member: MemberContext) -> int:
    """Return how many files and directories the member failed to extend on its full disk.

    A rejected write still updates the modification time. Writes that need no new block succeed and are not counted: appends
    that end inside a block, and writes into the middle of a file.
    """
    stuck = set()
    with contextlib.suppress(OSError):
        since, folder = (member.notes / _FILL_RECORD).stat().st_mtime_ns, Path(member.spec.folder)
        for path in (folder, *folder.rglob("*")):
            with contextlib.suppress(FileNotFoundError):
                if (found := path.lstat()).st_mtime_ns > since and found.st_size % _BLOCK == 0:
                    stuck.add((str(path), found.st_size))
    positions = _write_positions(member) if stuck else {}
    return sum(positions.get(path, size) >= size for path, size in stuck)


def _write_positions(member: MemberContext) -> dict[str, float]:
    """Return the member's offset in each of its open files, by path. The offset is infinite in append mode."""
    found: dict[str, float] = {}
    for process in member.processes:
        for descriptor, path in open_files(process.pid).items():
            if path.startswith(member.spec.folder) and (words := read_proc_text(process.pid, f"fdinfo/{descriptor}").split()):
                position = float("inf") if int(words[3], 8) & os.O_APPEND else int(words[1])
                found[path] = max(position, found.get(path, 0))
    return found


def _resize_filler(file: Path, left: int, member: MemberContext) -> None:
    """Grow or shrink the filler file so that ``left`` bytes stay free on the member's disk.

    This is done once per amount. Space that the member frees or uses afterwards is not compensated for.
    """
    state_dir = member.notes
    saved = [int(word) for word in read_words(state_dir / _FILL_RECORD)[1:]] if file.exists() else []
    if saved == [left]:
        return
    save_log_offset(member)
    if saved and saved[0] < left:
        os.truncate(file, max(0, file.stat().st_size - (left - saved[0])))
    else:
        _grow_filler(file, left)
    (state_dir / _FILL_RECORD).write_text(f"{_free_bytes(file.parent)} {left}", encoding="ascii")


def _grow_filler(file: Path, left: int) -> None:
    """Extend the filler file until only ``left`` bytes are free on its file system."""
    descriptor = os.open(file, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:

        def take(size: int) -> None:
            os.posix_fallocate(descriptor, os.fstat(descriptor).st_size, size)

        allocate_all_but(left, free_bytes=lambda: _free_bytes(file.parent), take=take)
    finally:
        os.close(descriptor)


def allocate_all_but(left: int, *, free_bytes: Callable[[], int], take: Callable[[int], None]) -> None:
    """Allocate disk space by calling ``take`` until ``free_bytes`` reports at most ``left`` bytes.

    A file system may need some space for itself, and sometimes rejects a large allocation although it would fit. Smaller
    allocations are tried then.
    """
    chunk = free_bytes()
    while chunk and (before := free_bytes()) > left:
        chunk = min(chunk, before - left)
        try:
            take(chunk)
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise
        if free_bytes() == before:
            chunk = max(chunk // 2, _BLOCK) if chunk > _BLOCK else 0
