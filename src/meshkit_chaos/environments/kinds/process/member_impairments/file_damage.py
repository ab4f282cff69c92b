"""Truncates or deletes one file of a stopped member, or flips bits in it, without leaving the member's directory."""

from __future__ import annotations

import errno
import os
import random
import stat
from collections.abc import Sequence
from fnmatch import fnmatchcase
from pathlib import Path, PurePosixPath
from typing import Final

from meshkit_chaos.environments.kinds.process.loop_mounted_disk import sync_own_change
from meshkit_chaos.environments.kinds.process.member_impairments.symlink_safe_file_access import MemberFolder
from meshkit_chaos.faults.member_impairment_types import FileDamage
from meshkit_chaos.text_formatting import format_count

_CHUNK: Final = 2**20
_MAX_LISTED: Final = 8


def list_own_files(folder: Path) -> dict[str, os.stat_result]:
    """Return the regular files below a directory by relative path, sorted, without following links or entering mounts."""
    found, device = {}, folder.lstat().st_dev
    for directory, _, names, descriptor in os.fwalk(folder):
        for name in names:
            status = os.lstat(name, dir_fd=descriptor)
            if stat.S_ISREG(status.st_mode) and os.fstat(descriptor).st_dev == device:
                found[str(Path(directory, name).relative_to(folder))] = status
    return dict(sorted(found.items()))


def damage_file(folder: Path, request: FileDamage, *, spared: Sequence[str] = ()) -> tuple[bool, str]:
    """Damage one matching file. Return whether there was one, and a description. Raises OSError."""
    files = {path: status for path, status in list_own_files(folder).items() if path not in spared}
    matching = [path for path in files if _matches(path.split("/"), PurePosixPath(request.path).parts)]
    if not matching:
        return False, f"no regular file matches {request.path!r}; the member's files: {_format_some(list(files)) or 'none'}"
    generator = random.Random(request.seed)  # noqa: S311  # the seed must repeat the damage
    # The other name of a hard link may be outside the directory.
    candidates = [path for path in matching if files[path].st_nlink == 1]
    generator.shuffle(candidates)
    for path in candidates:
        if outcome := _damage_content(folder, path, request, generator):
            return True, outcome
    linked = [path for path in matching if files[path].st_nlink != 1]
    groups = {"no data to damage in": sorted(candidates), "a hard link may lead outside the directory from": linked}
    reasons = "; ".join(f"{reason} {_format_some(paths)}" for reason, paths in groups.items() if paths)
    return False, f"no file that matches {request.path!r} can be damaged: {reasons}"


def _matches(names: Sequence[str], pattern: Sequence[str]) -> bool:
    if not pattern or not names:
        return not pattern and not names
    if pattern[0] == "**":
        return len(pattern) == 1 or any(_matches(names[skipped:], pattern[1:]) for skipped in range(len(names)))
    return fnmatchcase(names[0], pattern[0]) and _matches(names[1:], pattern[1:])


def _damage_content(folder: Path, path: str, request: FileDamage, generator: random.Random) -> str:
    """Damage a file and describe how, or return an empty string if it has no content to damage."""
    with MemberFolder(folder).open_parent(path) as (parent, name):
        if request.damage == "delete":
            os.unlink(name, dir_fd=parent)
            sync_own_change(folder, parent)
            return f"deleted {path!r}"
        file = os.open(name, os.O_RDWR | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC, dir_fd=parent)
    try:
        status = os.fstat(file)
        if not stat.S_ISREG(status.st_mode) or status.st_nlink != 1:
            raise OSError(errno.EPERM, f"{path!r} was replaced by a link")
        if not (used := _used_bytes(file, status.st_size)):
            return ""
        if request.damage == "truncate":
            os.ftruncate(file, generator.randrange(used))
            sync_own_change(folder, file)
            return f"truncated {path!r} from {status.st_size} to {format_count(os.fstat(file).st_size, 'byte')}"
        bits = [divmod(one, 8) for one in sorted(generator.sample(range(used * 8), min(request.bits, used * 8)))]
        for offset, bit in bits:
            os.pwrite(file, bytes([os.pread(file, 1, offset)[0] ^ 1 << bit]), offset)
        sync_own_change(folder, file)
        return f"flipped {format_count(len(bits), 'bit')} in {path!r}, at byte {_format_some([at for at, _ in bits])}"
    finally:
        os.close(file)


def _used_bytes(file: int, size: int) -> int:
    """Return a file's length without trailing zeros. Logs are often preallocated, and damage there would test nothing."""
    for start in reversed(range(0, size, _CHUNK)):
        chunk = os.pread(file, _CHUNK, start)
        if chunk != bytes(len(chunk)):
            return start + len(chunk.rstrip(b"\0"))
    return 0


def _format_some(items: Sequence[str | int]) -> str:
    more = f" and {len(items) - _MAX_LISTED} more" if len(items) > _MAX_LISTED else ""
    return ", ".join(map(repr, items[:_MAX_LISTED])) + more
