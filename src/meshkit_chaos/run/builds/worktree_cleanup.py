"""The cleanup process that kills a search's builds and removes its worktrees, however the search ends.

It waits for the end of its standard input, which also arrives after the parent is killed with ``kill -9``.
"""

import shutil
import sys
from pathlib import Path

from meshkit_chaos.base.files import remove_tree
from meshkit_chaos.environments.commands.processes import kill_all


def remove_worktree(worktree: Path, metadata_dir: Path) -> None:
    """Delete a worktree and git's metadata about it.

    ``git worktree remove`` is not used because it rejects a partly created worktree, and ``git worktree prune`` would also
    affect the user's worktrees.
    """
    remove_tree(worktree)
    for metadata in metadata_dir.glob(f"{worktree.name}*"):
        shutil.rmtree(metadata, ignore_errors=True)


def clean_up_worktrees(scratch: Path, metadata_dir: Path) -> None:
    """Kill the build processes of a bisect or comparison, and delete its scratch directory with all git worktrees in it.

    The name of ``scratch`` is both the value of the environment variable that identifies those processes and the prefix of each
    worktree's name.
    """
    kill_all(scratch.name, within_s=10)
    remove_worktree(scratch, metadata_dir)


if __name__ == "__main__":
    sys.stdin.buffer.read()
    clean_up_worktrees(Path(sys.argv[1]), Path(sys.argv[2]))
