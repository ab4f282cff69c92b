"""Locate and configure ``libfaketime``, which changes the time that a program gets from the C library.

Each process that loads it needs a semaphore and a page of shared memory, and leaks its own when it is killed. A member's
processes therefore share one of each, named after the environment's marker, so that any later process can remove them.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import platform
from pathlib import Path
from typing import Final

from meshkit_chaos.environments.kinds.process.data_directory import Owner
from meshkit_chaos.environments.state_directory import MemberSpec
from meshkit_chaos.scenario.environment_file_model import ClockScope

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
