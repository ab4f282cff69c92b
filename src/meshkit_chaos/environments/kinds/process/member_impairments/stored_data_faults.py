"""Applies a power loss or file damage to a stopped member once, and keeps the evidence until the fault is reverted."""

from __future__ import annotations

import asyncio
import hashlib
from functools import partial
from pathlib import Path

from msgspec import structs

from meshkit_chaos.environments.kinds.process.loop_mounted_disk import discard_unsynced
from meshkit_chaos.environments.kinds.process.member_impairments.file_damage import damage_file, list_own_files
from meshkit_chaos.environments.kinds.process.member_impairments.full_disk import FILLER_FILE
from meshkit_chaos.environments.process_lookup_by_marker import log_name
from meshkit_chaos.environments.state_directory import MemberSpec, file_bytes
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults import Impose, Lift, Reading
from meshkit_chaos.faults.measurement_names import Figure
from meshkit_chaos.faults.member_impairment_types import FileDamage
from meshkit_chaos.json_codec import decode, encode
from meshkit_chaos.run_journal.events import DISK_UNCHANGED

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
