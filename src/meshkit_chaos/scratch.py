"""Temporary directories that do not pile up when their commands are killed.

A command locks its directory, and the kernel releases that lock however the command ends. An unlocked directory is a leftover.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import shutil
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

SCRATCH_PREFIX: Final = "meshkit-chaos-scratch-"


@contextlib.contextmanager
def scratch_directory(purpose: str, *, is_needed: Callable[[Path], bool] = lambda _: False) -> Iterator[Path]:
    """Yield an empty private directory, and remove it afterwards. First remove those that killed commands left.

    ``purpose`` is one word, and only leftovers with the same purpose are removed. A directory stays while it ``is_needed``.
    """
    prefix = f"{SCRATCH_PREFIX}{purpose}-"
    for leftover in Path(tempfile.gettempdir()).resolve().glob(f"{prefix}*"):
        with contextlib.suppress(OSError), _locked(leftover):
            if leftover.stat().st_uid == os.getuid() and not is_needed(leftover):
                remove_tree(leftover)
    with contextlib.ExitStack() as stack:
        while True:
            folder = Path(tempfile.mkdtemp(prefix=prefix)).resolve()
            # Until it is locked, another command can take the new directory for a leftover.
            with contextlib.suppress(BlockingIOError, FileNotFoundError):
                stack.enter_context(_locked(folder))
                break
        try:
            yield folder
        finally:
            if not is_needed(folder):
                remove_tree(folder)


def remove_tree(folder: Path) -> None:
    """Delete as much of a directory as possible."""
    shutil.rmtree(folder, ignore_errors=True)
    if folder.exists():  # some compilers leave read-only directories
        for inner in folder.rglob("*"):
            if inner.is_dir() and not inner.is_symlink():
                with contextlib.suppress(OSError):
                    inner.chmod(0o700)
        shutil.rmtree(folder, ignore_errors=True)


@contextlib.contextmanager
def _locked(folder: Path) -> Iterator[None]:
    """Lock a directory without waiting. Raises BlockingIOError if it is in use, and FileNotFoundError if it is gone."""
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        folder.stat()  # the lock's last holder may have removed it
        yield
    finally:
        os.close(descriptor)
