"""A disk without room: a file fills the member's own until only so much is left. To delete it needs no room."""

from __future__ import annotations

import errno
import os
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Final

from meshkit_chaos.environments.kinds.process.conditions.groups import number_in, words_in
from meshkit_chaos.environments.kinds.process.conditions.holder import Held
from meshkit_chaos.environments.kinds.process.own_disk import has_disk, lacking_for_disks
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults import Condition, DiskFill

_FILE: Final = ".filled-by-meshkit-chaos"
_THEN: Final = "left"
_BLOCK: Final = 4096


class FullDisks:
    """Holds ``DiskFill``."""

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
                _leave(file, left, member.notes)
            else:
                raise EnvironmentProblem(f"{member.spec.name} has no disk of its own, and another one is not filled")
        except OSError as error:
            raise EnvironmentProblem(f"the disk of {member.spec.name} cannot be filled or freed: {error.strerror}") from error

    async def look(self, member: Held) -> Mapping[str, float] | None:
        file = Path(member.spec.folder) / _FILE
        if not file.exists():
            return None
        return {
            "left then": float(number_in(member.notes / _THEN)),
            "left now": float(_room(file.parent)),
            "taken": float(file.stat().st_size),
        }

    def end(self, member: Held) -> Sequence[str]:
        del member
        return ()


def _room(folder: Path) -> int:
    seen = os.statvfs(folder)
    return seen.f_bavail * seen.f_frsize


def _leave(file: Path, left: int, notes: Path) -> None:
    """Once for each amount: what the member frees or uses since is its own affair."""
    noted = [int(word) for word in words_in(notes / _THEN)[1:]] if file.exists() else []
    if noted == [left]:
        return
    if noted and noted[0] < left:
        os.truncate(file, max(0, file.stat().st_size - (left - noted[0])))
    else:
        _fill(file, left)
    notes.mkdir(parents=True, exist_ok=True, mode=0o700)
    (notes / _THEN).write_text(f"{_room(file.parent)} {left}", encoding="ascii")


def _fill(file: Path, left: int) -> None:
    descriptor = os.open(file, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:

        def take(size: int) -> None:
            os.posix_fallocate(descriptor, os.fstat(descriptor).st_size, size)

        take_all_but(left, room=lambda: _room(file.parent), take=take)
    finally:
        os.close(descriptor)


def take_all_but(left: int, *, room: Callable[[], int], take: Callable[[int], None]) -> None:
    """``take`` what is there beyond what is to be left. A file system may need some of it for itself, and now and then refuses
    a large piece although there is room: smaller ones are taken then.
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
