"""A small loop-mounted file system for a member's data, which can be filled or lose power without harming the machine's disk.

It is backed by a sparse file next to the member's directory, and is unmounted when the environment's data directory is removed.
"""

import contextlib
import ctypes
import fcntl
import os
import re
import shutil
import stat
import struct
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.environments.commands.helper_timeouts import waiting_steps
from meshkit_chaos.environments.commands.processes import has_capability

_CAP_SYS_ADMIN: Final = 21
_LOOP: Final = Path("/dev/loop-control")
_MOUNTS: Final = Path("/proc/self/mountinfo")
_PATH: Final = f"{os.defpath}:/usr/sbin:/sbin"
_MKFS: Final = ("mkfs.ext4", "-q", "-F", "-m", "0", "-b", "4096", "-i", "16384")
_NO_JOURNAL: Final = ("-O", "^has_journal")
"""Without a journal, the member performs its own writes and they are accounted to it."""
_JOURNAL: Final = ("-O", "has_journal", "-E", "lazy_journal_init=1")
"""Only with a journal does ext4 guarantee that synced files and renames survive a power loss."""
_JOURNAL_OPTIONS: Final = "data=ordered,noauto_da_alloc"
"""By default, ext4 syncs a replaced file on behalf of a program that forgot to, which would hide that bug."""
_SHUT_DOWN: Final = 0x8004587D
_WITHOUT_FLUSH: Final = struct.pack("I", 2)
"""EXT4_IOC_SHUTDOWN and its argument EXT4_GOING_FLAGS_NOLOGFLUSH, from linux/ext4.h."""
_SYNCED: Final = "synced"
_UNSYNCED: Final = "unsynced"
_OLD: Final = b"old"
_NEW: Final = b"new"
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
    if os.geteuid() != 0:
        return "only root can mount a file system; run as root"
    return "" if has_capability(_CAP_SYS_ADMIN) else "root lacks CAP_SYS_ADMIN here; in a container, add that capability"


def prepare_for_power_loss(folder: Path) -> None:
    """Request that the disk which is later made for this directory supports ``discard_unsynced``."""
    _volume(folder).mkdir(mode=0o700, parents=True, exist_ok=True)


def make_disk(folder: Path, size: int) -> None:
    """Create a directory and mount a new ext4 file system of ``size`` bytes on it. Raises CannotRun."""
    image, volume = _image(folder), _volume(folder)
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    with image.open("wb") as file:
        file.truncate(size)
    try:
        with _locked(folder.parent) as lock:
            _run(lock, *_MKFS, *(_JOURNAL if volume.exists() else _NO_JOURNAL), image)
            if volume.exists():
                _mount_volume(folder, lock)
                for marker in (_SYNCED, _UNSYNCED):
                    (volume / marker).write_bytes(_OLD)
                sync_disk(folder)
            else:
                _run(lock, *_MOUNT, image, folder)
                (folder / "lost+found").rmdir()
    except OSError as error:
        raise CannotRun(f"cannot create a separate disk for {folder}: {error}", hint=disks_unavailable_reason()) from error
    folder.chmod(0o700)


def discard_unsynced(folder: Path) -> tuple[bool, bool]:
    """Drop a disk's unsynced data. Return whether a synced and an unsynced marker survived. Raises OSError."""
    image, volume = _image(folder), _volume(folder)
    with _locked(folder.parent) as lock:
        if not volume.is_mount():  # the shutdown must never reach the machine's own file system
            raise OSError(f"{folder} is not a disk that was deployed for a power loss")
        with (volume / _UNSYNCED).open("r+b", buffering=0) as marker:  # in place, which also works on a full disk
            marker.write(_NEW)
            fcntl.ioctl(marker, _SHUT_DOWN, _WITHOUT_FLUSH)  # no writeback can race with the copy from now on
        _unmount(folder)
        _unmount(volume)
        # An open file or another mount namespace can keep the dead file system alive, and the same image would reuse it.
        copy = image.with_suffix(".copy")
        _run(lock, "cp", image, copy)
        copy.replace(image)
        _mount_volume(folder, lock)
        return (volume / _SYNCED).read_bytes() == _OLD, (volume / _UNSYNCED).read_bytes() == _NEW


def sync_disk(folder: Path) -> None:
    """Make a disk's whole content survive a power loss. This does nothing for other directories. Raises OSError."""
    if _volume(folder).is_mount():
        with _opened(_volume(folder)) as descriptor:
            _require_success(ctypes.CDLL(None, use_errno=True).syncfs(descriptor), folder)


def sync_own_change(folder: Path, descriptor: int | None = None) -> None:
    """Make the tool's change to an open file, or else to the directory, survive a power loss. Other files stay unsynced."""
    if _volume(folder).is_mount():
        with _opened(folder) as directory:
            os.fsync(directory if descriptor is None else descriptor)


def empty_page_cache(folder: Path) -> None:
    """Sync a disk's files and drop them from the page cache, unless the disk may lose power, which a sync would spoil."""
    if _volume(folder).is_mount():
        return
    for _, _, names, directory in os.fwalk(folder):
        for name in names:
            with contextlib.suppress(OSError):  # it is gone, or is no regular file
                if stat.S_ISREG(os.lstat(name, dir_fd=directory).st_mode):
                    with os.fdopen(os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=directory), "rb") as file:
                        os.fdatasync(file)
                        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def _image(folder: Path) -> Path:
    return folder.with_name(f"{folder.name}.image")


def _volume(folder: Path) -> Path:
    """Return where a disk that can lose power is mounted. The member gets a subdirectory, so it never sees the markers."""
    return folder.with_name(f".{folder.name}.volume")


def _mount_volume(folder: Path, lock: int) -> None:
    """Mount a disk that can lose power, which replays its journal."""
    content = _volume(folder) / "member"
    _run(lock, *_MOUNT, "-o", _JOURNAL_OPTIONS, _image(folder), _volume(folder))
    content.mkdir(mode=0o700, exist_ok=True)
    _run(lock, "mount", "--bind", content, folder)


@contextlib.contextmanager
def _opened(folder: Path) -> Iterator[int]:
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


@contextlib.contextmanager
def _locked(parent: Path) -> Iterator[int]:
    """Lock the directory that holds a disk. Commands inherit the lock, so a teardown waits for those of a killed runner."""
    with _opened(parent) as descriptor:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield descriptor


def _run(lock: int, *argv: str | Path) -> None:
    """Run a system command that holds ``lock``. It has its own session, so Ctrl-C does not interrupt it. Raises OSError."""
    with subprocess.Popen(
        argv, env={"PATH": _PATH}, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, pass_fds=(lock,), start_new_session=True
    ) as process:
        for step_s in waiting_steps(process.pid, _TIMEOUT_S):
            with contextlib.suppress(subprocess.TimeoutExpired):
                _, errors = process.communicate(timeout=step_s)
                break
        else:
            process.kill()
            raise OSError(f"{argv[0]} did not finish within {_TIMEOUT_S:g} s")
    if process.returncode:
        raise OSError(errors.decode(errors="replace").strip() or f"{argv[0]} exited with code {process.returncode}")


def has_disk(folder: Path) -> bool:
    """Return whether a member's directory is a dedicated disk, that is, a mount point."""
    return folder.is_mount()


def unmount_disks(below: Path) -> None:
    """Unmount every file system below a directory. Raises OSError."""
    for image in below.glob("*/disk.image"):
        with _locked(image.parent):
            pass  # no command can still be about to mount this disk
    for mount in mounted_below(below.resolve()):
        _unmount(mount)


def _unmount(mount: Path) -> None:
    _require_success(ctypes.CDLL(None, use_errno=True).umount2(os.fsencode(mount), _DETACH), mount)


def _require_success(result: int, path: Path) -> None:
    if result != 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number), str(path))


def mounted_below(folder: Path) -> tuple[Path, ...]:
    """Return the mount points below a directory, newest first so that nested mounts precede their parents."""
    lines = _MOUNTS.read_bytes().splitlines() if _MOUNTS.exists() else []
    mounts = (Path(os.fsdecode(_ESCAPED.sub(_decode_octal_escape, line.split(b" ")[4]))) for line in lines)
    return tuple(mount for mount in mounts if mount != folder and mount.is_relative_to(folder))[::-1]


def _decode_octal_escape(escaped: re.Match[bytes]) -> bytes:
    return bytes([int(escaped[1], 8)])
