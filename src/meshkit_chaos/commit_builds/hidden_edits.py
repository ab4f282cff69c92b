"""Finds the edits that ``git status`` and ``git diff`` hide, because of ``skip-worktree`` or ``assume-unchanged``."""

from __future__ import annotations

from pathlib import Path

from meshkit_chaos.git import git_output


def list_hidden_edits(directory: Path) -> list[str]:
    """Return such edited files in a directory, relative to it. A file that a sparse checkout leaves out is not edited."""
    edited = []
    for row in git_output(directory, "ls-files", "--stage", "-v", "-z").split("\0")[:-1]:
        facts, _, name = row.partition("\t")
        flag, mode, blob, _ = facts.split()
        is_hidden = (flag == "S" or flag.islower()) and mode.startswith("100") and (directory / name).is_file()
        if is_hidden and git_output(directory, "hash-object", "--", name) != blob:
            edited.append(name)
    return edited
