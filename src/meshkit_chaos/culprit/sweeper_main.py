"""Removes the worktrees of a search and ends its builds. As a process, it does so when the search ends, however that is.

It waits for the end of its standard input, which comes after ``kill -9``, too.
"""

from __future__ import annotations

import contextlib
import shutil
import sys
from pathlib import Path

from meshkit_chaos.environments.processes import kill_all


def remove_worktree(worktree: Path, records: Path) -> None:
    """Not by ``git worktree remove``, which refuses one that is half made, nor by ``prune``, which takes the user's, too."""
    shutil.rmtree(worktree, ignore_errors=True)
    if worktree.exists():  # some compilers leave folders that may not be written to
        for folder in worktree.rglob("*"):
            if folder.is_dir() and not folder.is_symlink():
                with contextlib.suppress(OSError):
                    folder.chmod(0o700)
        shutil.rmtree(worktree, ignore_errors=True)
    for record in records.glob(f"{worktree.name}*"):
        shutil.rmtree(record, ignore_errors=True)


def sweep(scratch: Path, records: Path) -> None:
    """The name of ``scratch`` is the marker of the builds, and the name of each worktree in it begins with it."""
    kill_all(scratch.name, within_s=10)
    remove_worktree(scratch, records)


if __name__ == "__main__":
    sys.stdin.buffer.read()
    sweep(Path(sys.argv[1]), Path(sys.argv[2]))
