"""Applies a power loss or file damage to a stopped member."""

import asyncio
import errno
import hashlib
import os
import random
import stat
from collections.abc import Sequence
from fnmatch import fnmatchcase
from functools import partial
from pathlib import Path, PurePosixPath
from typing import Final

from msgspec import structs

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.environments.commands.processes import log_name
from meshkit_chaos.environments.kinds.process.disk import discard_unsynced, sync_own_change
from meshkit_chaos.environments.kinds.process.impairments.files import MemberFolder
from meshkit_chaos.environments.kinds.process.impairments.full_disk import FILLER_FILE
from meshkit_chaos.environments.state import MemberSpec, file_bytes
from meshkit_chaos.faults import Impose, Lift, Reading
from meshkit_chaos.faults.conditions import Figure, FileDamage
from meshkit_chaos.slo.json_codec import decode, encode
from meshkit_chaos.verdict.journal.events import DISK_UNCHANGED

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


_Listing = dict[str, tuple[int, int]]


class StoredDataFaults:
    """The faults that destroy the data of an environment's members. Their evidence is kept below ``folder``."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._working: dict[str, asyncio.Future[str]] = {}
        self._when_ready: dict[Path, _Listing] = {}

    def note_ready(self, disk: Path) -> None:
        """Remember the files on the disk of a member that has become ready, to find out whether it keeps its data there."""
        self._when_ready[disk] = _list_changes(disk)

    async def wait_until_idle(self, member: str) -> None:
        """Wait until the member's directory can be used. Work on it continues even if its caller was cancelled."""
        if member in self._working and not self._working[member].done():
            await asyncio.shield(self._working[member])

    async def change(self, call: Impose | Lift, spec: MemberSpec) -> None:
        """Destroy data unless this injection has done so, or forget the injection. Raises EnvironmentProblem."""
        evidence = self._folder / spec.name / hashlib.sha256(call.layer.encode()).hexdigest()[:32]
        if isinstance(call, Lift):
            evidence.unlink(missing_ok=True)
        elif not evidence.exists():
            apply = partial(_apply, call, spec, evidence, self._when_ready.get(Path(spec.folder)))
            work = self._working[spec.name] = asyncio.get_running_loop().run_in_executor(None, apply)
            if problem := await asyncio.shield(work):
                raise EnvironmentProblem(f"the data of {spec.name} cannot be changed: {problem}")

    def seen(self, member: str) -> dict[str, Reading]:
        """Return the evidence of the faults on a member that are not reverted yet, by injection."""
        contents = (file.read_bytes() for file in (self._folder / member).glob("*"))
        return dict(decode(content, tuple[str, Reading]) for content in contents if content)


def _apply(call: Impose, spec: MemberSpec, evidence: Path, when_ready: _Listing | None) -> str:
    """Apply a fault and save its evidence. Return the error, or an empty string."""
    try:
        evidence.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        damaged = evidence.parent.with_suffix(".damaged")
        if isinstance(call.condition, FileDamage):
            damaged.touch()
            reading = _damage(spec, call.condition)
        else:
            reading = _lose_power(spec, when_ready, was_damaged=damaged.exists())
        evidence.write_bytes(encode((call.layer, reading)))
    except OSError as error:
        return str(error)
    return ""


def _damage(spec: MemberSpec, request: FileDamage) -> Reading:
    spared = (FILLER_FILE if spec.disk else log_name(spec.name),)
    damaged, outcome = damage_file(Path(spec.folder), request, spared=spared)
    return Reading(lever="damage-file", figures={Figure.FILES_DAMAGED.value: float(damaged)}, outcome=outcome)


def _list_changes(folder: Path) -> _Listing:
    return {path: (one.st_size, one.st_ctime_ns) for path, one in list_own_files(folder).items() if path != FILLER_FILE}


def _lose_power(spec: MemberSpec, when_ready: _Listing | None, *, was_damaged: bool) -> Reading:
    folder = Path(spec.folder)
    # After `corrupt-file`, a changed deployed file does not show that the member wrote to it.
    files = {path: status for path, status in list_own_files(folder).items() if not (was_damaged and path in spec.files)}
    written = sum(not _is_deployed_file(spec, path, status.st_size) for path, status in files.items())
    is_unchanged = _list_changes(folder) == when_ready
    synced, unsynced = discard_unsynced(folder)
    figures = {Figure.SYNCED_MARKER: synced, Figure.UNSYNCED_MARKER: unsynced, Figure.FILES_WRITTEN: written}
    reading = Reading.of("discard-unsynced", {name: float(value) for name, value in figures.items()})
    return structs.replace(reading, outcome=DISK_UNCHANGED) if is_unchanged else reading


def _is_deployed_file(spec: MemberSpec, path: str, size: int) -> bool:
    """Return whether the tool wrote this file, and the member has not changed it."""
    if path not in spec.files:
        return path == FILLER_FILE
    content = file_bytes(spec.files[path])
    return size == len(content) and Path(spec.folder, path).read_bytes() == content
