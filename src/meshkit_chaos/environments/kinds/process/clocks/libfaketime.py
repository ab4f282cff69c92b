"""Locate and configure ``libfaketime``, and write the file that gives a member's processes their clock offset.

A comment on the first line records the requested shift, so that another process can continue from it. The file is replaced
atomically. Resetting the clock needs no disk space, because a hard link to a file created at the start takes its place.
"""

import contextlib
import ctypes
import os
import platform
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

from meshkit_chaos.environments.kinds.process.directory import Owner
from meshkit_chaos.environments.state import MemberSpec
from meshkit_chaos.scenario.environment.model import ClockScope

if TYPE_CHECKING:
    from meshkit_chaos.faults import MovedClock


_ZERO_OFFSET: Final = "+0\n"
_FILE, _ALWAYS_RIGHT, _EVER = "clock", "right", "moved"
_NEXT_SHIFT, _NEXT_RESET = "next-shift", "next-reset"
"""Staged files. With one name for both, the drift process could write through a reset's hard link to the zero-offset file."""
_READABLE: Final = 0o644
"""A member may run as another user."""


@dataclass(frozen=True, slots=True)
class ClockShift:
    """A requested clock offset with linear drift.

    The clock is ``ahead`` nanoseconds ahead at the monotonic time ``since``, and gains ``gains`` nanoseconds each second.
    ``steps`` is the part of the offset that comes from jumps and not from drift.
    """

    since: int = 0
    ahead: int = 0
    gains: int = 0
    steps: int = 0

    def at(self, now: int) -> int:
        """Return how many nanoseconds the clock is ahead at the monotonic time ``now``."""
        return self.ahead + self.gains * (now - self.since) // 10**9

    def with_conditions(self, conditions: Sequence[MovedClock], now: int) -> ClockShift:
        """Return the member's clock offset and drift when exactly these clock faults are active from ``now`` on.

        A jump lasts as long as its fault. Accumulated drift remains while any clock fault is active.
        """
        if not conditions:
            return ClockShift()
        steps = sum(round(condition.ahead * 10**9) for condition in conditions)
        gains = sum(round(condition.gains * 10**9) for condition in conditions)
        if (steps, gains) == (self.steps, self.gains):
            return self
        return ClockShift(since=now, ahead=self.at(now) - self.steps + steps, gains=gains, steps=steps)


class ClockFile:
    """The ``libfaketime`` offset file of one member, kept in its own directory."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self.path = folder / _FILE

    def create(self) -> None:
        """Create the file with a zero offset, unless it already exists."""
        self._folder.mkdir(parents=True, exist_ok=True, mode=0o755)  # the member may run as another user
        if not self.path.exists():
            (self._folder / _ALWAYS_RIGHT).write_text(_ZERO_OFFSET, encoding="ascii")
            (self._folder / _ALWAYS_RIGHT).chmod(_READABLE)
            self.reset()

    @property
    def was_ever_moved(self) -> bool:
        return (self._folder / _EVER).exists()

    def read_shift(self) -> ClockShift:
        """Return the clock offset and drift that were last written to the file."""
        first = self.path.read_text(encoding="ascii").splitlines()[0]
        return ClockShift(*map(int, first[1:].split())) if first.startswith("#") else ClockShift()

    def move(self, shift: ClockShift, now: int) -> None:
        """Atomically write a member's clock offset to the file, as ``shift`` gives it at the monotonic time ``now``.

        The offset has no fraction, because the decimal separator depends on the member's locale.
        """
        (self._folder / _EVER).touch()
        staged = self._folder / _NEXT_SHIFT
        comment = f"# {shift.since} {shift.ahead} {shift.gains} {shift.steps}"
        staged.write_text(f"{comment}\n{shift.at(now):+d}e-9\n", encoding="ascii")
        staged.chmod(_READABLE)
        staged.replace(self.path)

    def reset(self) -> None:
        """Set the clock offset back to zero, in a way that works on a full disk."""
        staged = self._folder / _NEXT_RESET
        staged.unlink(missing_ok=True)
        try:
            os.link(self._folder / _ALWAYS_RIGHT, staged)
            staged.replace(self.path)
        except OSError:  # no space even for a link: overwrite in place
            with self.path.open("r+b") as file:
                file.write(_ZERO_OFFSET.encode())
                file.truncate()


# Locate and configure ``libfaketime``, which changes the time that a program gets from the C library.
#
# Each process that loads it needs a semaphore and a page of shared memory, and leaks its own when it is killed. A member's
# processes therefore share one of each, named after the environment's marker, so that any later process can remove them.

LIBRARY_NAME: Final = "libfaketimeMT.so.1"
_SHM_DIR: Final = Path("/dev/shm")  # noqa: S108  # where libc keeps named shared objects
_INITIAL_PAGE: Final = b"\xff" * 4096


def find_library() -> Path | None:
    """Return the path of ``libfaketime``, or None. A locally built copy is preferred to the distribution's."""
    architecture = f"{platform.machine()}-linux-gnu*"
    places = (f"local/lib/{architecture}", "local/lib", f"lib/{architecture}", "lib64", "lib")
    return next((file for place in places for file in sorted(Path("/usr").glob(f"{place}/faketime/{LIBRARY_NAME}"))), None)


def faketime_variables(file: Path, library_path: Path, clock: ClockScope, *, spec: MemberSpec, marker: str) -> dict[str, str]:
    """Return the environment variables that make a program read its clock offset from ``file`` on every time call.

    File timestamps are not faked. If the monotonic clock is not faked, waits on it must not be adjusted either, or they would
    return at once.
    """
    before = spec.env.get("LD_PRELOAD", "")
    only_wall = {"FAKETIME_DONT_FAKE_MONOTONIC": "1", "FAKETIME_FORCE_MONOTONIC_FIX": "0"}
    name = _shared_object_name(spec, marker)
    return {
        "LD_PRELOAD": f"{library_path}:{before}" if before else str(library_path),
        "FAKETIME_TIMESTAMP_FILE": str(file),
        "FAKETIME_NO_CACHE": "1",
        **(only_wall if clock == "wall" else {}),
        "NO_FAKE_STAT": "1",
        "FAKETIME_SHARED": f"{name} {name}",
    }


def create_shared_state(spec: MemberSpec, marker: str, owner: Owner | None) -> None:
    """Create the shared memory page and semaphore that ``libfaketime`` uses in a member's processes.

    The semaphore is always recreated, because a killed process may have held the old one. ``owner`` is set if the member runs
    as another user.
    """
    name = _shared_object_name(spec, marker)
    with contextlib.suppress(OSError):
        if not (page := _page_path(name)).exists():
            page.write_bytes(_INITIAL_PAGE)
            page.chmod(0o600)
        _semaphore_path(name).unlink(missing_ok=True)
        libc = ctypes.CDLL(None)
        libc.sem_open.restype = ctypes.c_void_p
        if made := libc.sem_open(name.encode(), os.O_CREAT | os.O_EXCL, 0o600, 1):
            libc.sem_close(ctypes.c_void_p(made))
        if owner is not None:
            for file in (page, _semaphore_path(name)):
                os.chown(file, *owner)


def remove_shared_state(spec: MemberSpec, marker: str) -> tuple[str, ...]:
    """Remove a member's ``libfaketime`` shared memory and semaphore, and return a message for each failure."""
    name, problems = _shared_object_name(spec, marker), []
    for file in (_page_path(name), _semaphore_path(name)):
        try:
            file.unlink(missing_ok=True)
        except OSError as error:
            problems.append(f"{file} cannot be removed: {error.strerror}")
    return tuple(problems)


def _shared_object_name(spec: MemberSpec, marker: str) -> str:
    return f"/meshkit-chaos-{marker}-{spec.name}"


def _page_path(name: str) -> Path:
    """Return the path in ``/dev/shm`` of the shared memory object with this name."""
    return _SHM_DIR / name[1:]


def _semaphore_path(name: str) -> Path:
    return _SHM_DIR / f"sem.{name[1:]}"
