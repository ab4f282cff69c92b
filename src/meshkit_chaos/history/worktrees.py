"""The choice of the checkout that holds a local history. A history in a linked git worktree is deleted with the worktree."""

from pathlib import Path

from msgspec import structs

from meshkit_chaos.base.git import git_output
from meshkit_chaos.scenario.project.settings import ProjectSettings


def with_history_folder(project: ProjectSettings, location: str) -> ProjectSettings:
    """Return the project as it is in the main checkout, if this is a linked worktree without a history at ``location``."""
    path = location.removeprefix("sqlite:///")
    try:
        if ":" in path or Path(path).is_absolute() or (project.folder / path).exists():
            return project
        return structs.replace(project, folder=_find_in_main_checkout(project.folder.resolve()) or project.folder)
    except OSError:  # the working directory was deleted, or a checkout is not accessible
        return project


def _find_in_main_checkout(folder: Path) -> Path | None:
    """Return the main checkout's counterpart of a directory in a linked worktree, or None if there is none."""
    root = next((one for one in (folder, *folder.parents) if (one / ".git").exists()), None)
    if root is None or (root / ".git").is_dir():
        return None
    first = git_output(root, "worktree", "list", "--porcelain").partition("\n\n")[0].splitlines()
    if not first or "bare" in first:
        return None
    main = Path(first[0].removeprefix("worktree "))
    return main / folder.relative_to(root) if (main / ".git").is_dir() else None
