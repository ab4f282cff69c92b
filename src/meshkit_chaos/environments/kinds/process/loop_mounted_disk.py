"""A small loop-mounted file system for a member's data, which can be filled without harming the machine's disk.

It is backed by a sparse file next to the member's directory, and is unmounted when the environment's data directory is removed.
"""

from __future__ import annotations

import ctypes
import os
import re
import shutil
import subprocess
from pathlib import Path
from typing import Final

from meshkit_chaos.errors import CannotRun

_LOOP: Final = Path("/dev/loop-control")
_MOUNTS: Final = Path("/proc/self/mountinfo")
_PATH: Final = f"{os.defpath}:/usr/sbin:/sbin"
_MKFS: Final = ("mkfs.ext4", "-q", "-F", "-m", "0", "-b", "4096", "-i", "16384", "-O", "^has_journal")
"""The file system has no journal, so the member performs its own writes and they are accounted to it."""
_MOUNT: Final = ("mount", "-t", "ext4", "-o", "loop,nosuid,nodev,noinit_itable")
_DETACH: Final = 2
_ESCAPED: Final = re.compile(rb"\\([0-7]{3})")
"""The octal escape that the kernel uses for whitespace in mount paths."""
_TIMEOUT_S: Final = 30.0


def disks_unavailable_reason() -> str:
    """Return why members cannot have dedicated disks on this machine, or an empty string if they can."""
    missing = [name for name in (_MKFS[0], _MOUNT[0]) if shutil.which(name, path=_PATH) is None]
    if missing:
        return f"{' and '.join(missing)} cannot be found; install e2fsprogs and mount"
    if not _LOOP.exists():
        return f"{_LOOP} does not exist; in a container, pass that device through"
    return "" if os.geteuid() == 0 else "only root can mount a file system; run as root"


def make_disk(folder: Path, size: int) -> None:
    """Create a directory and mount a new ext4 file system of ``size`` bytes on it. Raises CannotRun."""
    image = folder.with_name(f"{folder.name}.image")
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    with image.open("wb") as file:
        file.truncate(size)
    for argv in ((*_MKFS, str(image)), (*_MOUNT, str(image), str(folder))):
        try:
            result = subprocess.run(
                argv, env={"PATH": _PATH}, capture_output=True, text=True, errors="replace", check=False, timeout=_TIMEOUT_S
            )
        except (OSError, subprocess.TimeoutExpired) as error:
            raise CannotRun(f"cannot create a separate disk for {folder}: {error}", hint=disks_unavailable_reason()) from error
        if result.returncode:
            reason = result.stderr.strip() or f"{argv[0]} exited with code {result.returncode}"
            raise CannotRun(f"cannot create a separate disk for {folder}: {reason}", hint=disks_unavailable_reason())
    (folder / "lost+found").rmdir()
    folder.chmod(0o700)


def has_disk(folder: Path) -> bool:
    """Return whether a member's directory is a dedicated disk, that is, a mount point."""
    return folder.is_mount()


def unmount_disks(below: Path) -> None:
    """Unmount every file system below a directory. Raises OSError."""
    libc = ctypes.CDLL(None, use_errno=True)
    for mount in mounted_below(below):
        if libc.umount2(os.fsencode(mount), _DETACH) != 0:
            number = ctypes.get_errno()
            raise OSError(number, os.strerror(number), str(mount))


def mounted_below(folder: Path) -> tuple[Path, ...]:
    """Return the mount points below a directory, newest first so that nested mounts precede their parents."""
    lines = _MOUNTS.read_bytes().splitlines() if _MOUNTS.exists() else []
    mounts = (Path(os.fsdecode(_ESCAPED.sub(_decode_octal_escape, line.split(b" ")[4]))) for line in lines)
    return tuple(mount for mount in mounts if mount != folder and mount.is_relative_to(folder))[::-1]


def _decode_octal_escape(escaped: re.Match[bytes]) -> bytes:
    return bytes([int(escaped[1], 8)])
