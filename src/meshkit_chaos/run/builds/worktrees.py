"""Temporary git worktrees that never outlive their command, and the lock on the command's results directory.

The worktrees are outside the user's checkout, because build tools search parent directories for settings. A cleanup process
removes them if the command dies. If that process also dies, the next command for the same results directory removes them.
"""

import fcntl
import hashlib
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import platformdirs

from meshkit_chaos.base.errors import EnvironmentBusy
from meshkit_chaos.base.files import SCRATCH_PREFIX, make_folders, remove_tree, scratch_directory
from meshkit_chaos.environments.commands.processes import MARKER_VARIABLE
from meshkit_chaos.run.builds import worktree_cleanup
from meshkit_chaos.run.builds.commit_range import Commit
from meshkit_chaos.run.builds.repository import SourceRepository

_LOCK_ATTEMPTS: Final = 100
_LOCK_RETRY_S: Final = 0.05


@dataclass(frozen=True, slots=True)
class Worktrees:
    """A factory for temporary git worktrees of a repository, which are created in the directory ``scratch``."""

    repository: SourceRepository
    scratch: Path

    @property
    def marker_env(self) -> dict[str, str]:
        """The environment variable by which the cleanup process finds the processes that run in these worktrees."""
        return {MARKER_VARIABLE: self.scratch.name}

    @contextmanager
    def checked_out(self, commit: Commit, *, purpose: str) -> Iterator[Path]:
        """Check out a commit into a temporary worktree, yield its path, and remove the worktree afterwards.

        All worktrees with the same purpose have the same path, so that identical sources can build to identical bytes.
        """
        folder = self.scratch / f"{self.scratch.name}-{purpose}"
        try:
            self.repository.check_out(commit, folder, variables=self.marker_env)
            yield folder
        finally:
            worktree_cleanup.remove_worktree(folder, self.repository.worktree_metadata_dir())


@contextmanager
def open_worktrees(out: Path, repository: SourceRepository) -> Iterator[Worktrees]:
    """Lock the results directory ``out``, start the cleanup process, and yield a factory for worktrees.

    Raises EnvironmentBusy if another command holds the lock.
    """
    name = f"chaos-{hashlib.sha256(os.fsencode(out.resolve())).hexdigest()[:16]}"
    scratch = platformdirs.user_cache_path("meshkit-chaos") / "worktrees" / name
    metadata_dir = repository.worktree_metadata_dir()
    with _lock_directory(out) as lock:
        if not any(out.iterdir()):  # keep the cached binaries out of `git add .`
            (out / ".gitignore").write_text("*\n", encoding="utf-8")
        worktree_cleanup.clean_up_worktrees(scratch, metadata_dir)
        # The cleanup process also holds the lock, so that no new command starts while it is still removing files.
        with subprocess.Popen(
            [sys.executable, "-P", "-m", worktree_cleanup.__name__, str(scratch), str(metadata_dir)],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            pass_fds=[lock],
            start_new_session=True,
        ):
            yield Worktrees(repository, scratch)


@contextmanager
def scratch_worktree(
    repository: SourceRepository, purpose: str, *, is_needed: Callable[[Path], bool] = lambda _: False
) -> Iterator[Path]:
    """Yield the path for a worktree in a ``scratch_directory``, and unregister each such worktree whose directory is gone."""
    metadata_dir = repository.worktree_metadata_dir().absolute()
    try:
        with scratch_directory(purpose, is_needed=is_needed) as scratch:
            _forget_removed_worktrees(metadata_dir)
            yield scratch / scratch.name  # git names the metadata after the worktree
    finally:
        _forget_removed_worktrees(metadata_dir)


def _forget_removed_worktrees(metadata_dir: Path) -> None:
    """``git worktree prune`` would also affect the user's worktrees, and skip one whose creation was interrupted."""
    for metadata in metadata_dir.glob(f"{SCRATCH_PREFIX}*"):
        with suppress(OSError):
            worktree = (metadata / os.fsdecode((metadata / "gitdir").read_bytes()).strip()).parent
            if not worktree.parent.exists():
                remove_tree(metadata)


@contextmanager
def _lock_directory(folder: Path) -> Iterator[int]:
    """Lock a directory and yield its descriptor. Raise EnvironmentBusy if it stays locked for several seconds.

    The lock is on the directory itself, so no lock file can be left behind.
    """
    make_folders(folder)
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        for _ in range(_LOCK_ATTEMPTS):
            try:
                fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                time.sleep(_LOCK_RETRY_S)
            else:
                yield descriptor
                return
        raise EnvironmentBusy(
            f"another command is using {folder}", hint="wait for it to finish, or choose another directory with --out"
        )
    finally:
        os.close(descriptor)
