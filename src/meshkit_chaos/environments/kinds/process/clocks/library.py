"""``libfaketime``, which gives a program that asks the C library for the time another one: where it is, and how it is loaded.

Each process that loads it wants a semaphore and a page of shared memory, and leaves its own behind when it is killed. So a
member's processes are given one of each, whose names hold the environment's marker: whoever comes later can remove them.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import platform
from pathlib import Path
from typing import Final

from meshkit_chaos.environments.kinds.process.data_folder import Owner
from meshkit_chaos.environments.state import MemberSpec
from meshkit_chaos.scenario.environment import OwnClock

FILE: Final = "libfaketimeMT.so.1"
_SHARED: Final = Path("/dev/shm")  # noqa: S108  # where the C library keeps what processes share by name
_NOTHING_YET: Final = b"\xff" * 4096


def library() -> Path | None:
    """One that somebody built for this machine comes before the distribution's."""
    own = f"{platform.machine()}-linux-gnu*"
    places = (f"local/lib/{own}", "local/lib", f"lib/{own}", "lib64", "lib")
    return next((file for place in places for file in sorted(Path("/usr").glob(f"{place}/faketime/{FILE}"))), None)


def variables(file: Path, loaded: Path, clock: OwnClock, *, spec: MemberSpec, marker: str) -> dict[str, str]:
    """By which a program has the time that ``file`` says, and looks there each time it asks. Files keep their time stamps.

    Where the monotonic clock is left alone, waits by it must be, too: of themselves, they would return at once.
    """
    before = spec.env.get("LD_PRELOAD", "")
    only_wall = {"FAKETIME_DONT_FAKE_MONOTONIC": "1", "FAKETIME_FORCE_MONOTONIC_FIX": "0"}
    name = _name(spec, marker)
    return {
        "LD_PRELOAD": f"{loaded}:{before}" if before else str(loaded),
        "FAKETIME_TIMESTAMP_FILE": str(file),
        "FAKETIME_NO_CACHE": "1",
        **(only_wall if clock == "wall" else {}),
        "NO_FAKE_STAT": "1",
        "FAKETIME_SHARED": f"{name} {name}",
    }


def share(spec: MemberSpec, marker: str, owner: Owner | None) -> None:
    """Make what the member's processes share. The semaphore is a new one: a process may have been killed that held the last.

    ``owner``: whose it is, where the member runs as another user.
    """
    name = _name(spec, marker)
    with contextlib.suppress(OSError):
        if not (page := _page(name)).exists():
            page.write_bytes(_NOTHING_YET)
            page.chmod(0o600)
        _semaphore(name).unlink(missing_ok=True)
        libc = ctypes.CDLL(None)
        libc.sem_open.restype = ctypes.c_void_p
        if made := libc.sem_open(name.encode(), os.O_CREAT | os.O_EXCL, 0o600, 1):
            libc.sem_close(ctypes.c_void_p(made))
        if owner is not None:
            for file in (page, _semaphore(name)):
                os.chown(file, *owner)


def unshare(spec: MemberSpec, marker: str) -> tuple[str, ...]:
    """Remove it; what is left, in words."""
    name, left = _name(spec, marker), []
    for file in (_page(name), _semaphore(name)):
        try:
            file.unlink(missing_ok=True)
        except OSError as error:
            left.append(f"{file} cannot be removed: {error.strerror}")
    return tuple(left)


def _name(spec: MemberSpec, marker: str) -> str:
    return f"/meshkit-chaos-{marker}-{spec.name}"


def _page(name: str) -> Path:
    return _SHARED / name[1:]


def _semaphore(name: str) -> Path:
    return _SHARED / f"sem.{name[1:]}"
