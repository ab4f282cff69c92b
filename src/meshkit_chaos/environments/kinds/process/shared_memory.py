"""Clean up the shared memory that killed members leave behind: files in ``/dev/shm`` and System V segments.

Teardown removes an object only if it did not exist at deployment, a member had it mapped, and no process maps it now.
"""

import contextlib
import ctypes
import os
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from meshkit_chaos.environments.kinds.process.procfs import read_memory_mappings, read_proc_text

_POSIX: Final = Path("/dev/shm")  # noqa: S108  # where the C library keeps POSIX shared memory and semaphores
_SYSTEM_V: Final = Path("/proc/sysvipc/shm")
_FOLDER: Final = ".shared-memory"
_BEFORE: Final = "before"
_IPC_RMID: Final = 0
_SEARCHES: Final = 2
"""An object is created before it is mapped, so the first search may come too early."""


class SharedMemoryTracker:
    """A record of the shared memory objects that members use, kept in the environment's data directory.

    Objects are identified by their kind and their inode or id, as memory mappings show them.
    """

    def __init__(self, data: Path) -> None:
        self._folder = data / _FOLDER
        self._seen: set[str] = set()
        self._searches = 0

    def record_existing(self) -> None:
        """Record the shared memory objects that exist before the first member starts. Without this, nothing is removed."""
        self._seen = set(_list_objects())
        with contextlib.suppress(OSError):
            self._folder.mkdir(mode=0o700)
            (self._folder / _BEFORE).write_text(" ".join(self._seen), encoding="ascii")

    def record_mapped(self, pids: Iterable[int]) -> None:
        """Record the shared memory objects that these processes have mapped. Call this before killing them."""
        with contextlib.suppress(OSError):
            for name in _mapped_objects(pids):
                (self._folder / name).touch()

    def record_new(self, pids: Iterable[int]) -> None:
        """Record what these processes have mapped, but only if a new shared memory object has appeared.

        Call this regularly, because a member may also crash by itself.
        """
        existing = _list_objects().keys()
        self._searches = _SEARCHES if existing - self._seen else self._searches
        self._seen = set(existing)
        if self._searches:
            self._searches -= 1
            self.record_mapped(pids)

    def remove_orphans(self) -> tuple[str, ...]:
        """Remove the shared memory that members left behind after they exited, and return a message for each failure."""
        try:
            before = (self._folder / _BEFORE).read_text(encoding="ascii").split()
        except OSError:
            return ()
        orphans = {
            name: target for name, target in _list_objects().items() if name not in before and (self._folder / name).exists()
        }
        in_use = _mapped_objects(int(entry.name) for entry in Path("/proc").glob("[0-9]*")) if orphans else set()
        return tuple(problem for name, target in orphans.items() if name not in in_use and (problem := _remove_object(target)))


def _list_objects() -> dict[str, Path | int]:
    """Return all shared memory objects by name: the path of each POSIX object and the id of each System V segment."""
    found: dict[str, Path | int] = {}
    with contextlib.suppress(OSError), os.scandir(_POSIX) as entries:
        found |= {f"posix-{entry.inode()}": Path(entry.path) for entry in entries if entry.is_file(follow_symlinks=False)}
    with contextlib.suppress(OSError):
        ids = (line.split()[1] for line in _SYSTEM_V.read_text(encoding="ascii").splitlines()[1:])
        found |= {f"sysv-{number}": int(number) for number in ids}
    return found


def _mapped_objects(pids: Iterable[int]) -> set[str]:
    """Return the names of the shared memory objects that these processes have mapped."""
    kinds = {f"{_POSIX}/": "posix", "/SYSV": "sysv"}
    sharing = (pid for pid in pids if any(prefix in read_proc_text(pid, "maps") for prefix in kinds))
    regions = (region for pid in sharing for region in read_memory_mappings(pid))
    return {
        f"{kind}-{mapping.inode}" for mapping in regions for prefix, kind in kinds.items() if mapping.path.startswith(prefix)
    }


def _remove_object(target: Path | int) -> str:
    """Remove a POSIX shared memory file or a System V segment. Returns an error message, or an empty string."""
    if isinstance(target, int):
        failed = ctypes.CDLL(None, use_errno=True).shmctl(target, _IPC_RMID, None) != 0
        return f"the shared memory segment {target} cannot be removed: {os.strerror(ctypes.get_errno())}" if failed else ""
    try:
        target.unlink(missing_ok=True)
    except OSError as error:
        return f"the shared memory {target} cannot be removed: {error.strerror}"
    return ""
