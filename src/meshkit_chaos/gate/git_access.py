"""Git commands for the gate, which reads policies and overrides from the protected branch, not the tested commit."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

from msgspec import Struct

from meshkit_chaos.errors import UsageError
from meshkit_chaos.git import git_output, read_committed_file, run_git, safe_directory_hint

_SYMLINK_MODE: Final = "120000"
_MAX_LINKS: Final = 8


class FileAtRef(Struct, frozen=True):
    """A file's content at a commit. ``data`` is None if the commit has no such file."""

    commit: str
    data: bytes | None


def read_file_at_ref(ref: str, path: Path, *, option: str) -> FileAtRef:
    """Read a file at a ref of the git repository that contains it.

    ``option`` is the command-line option to name in errors. Raises UsageError if the repository or ref does not exist.
    """
    folder = path.parent
    resolved = run_git(folder, "rev-parse", "--verify", "--quiet", "--end-of-options", f"{ref}^{{commit}}")
    if resolved.returncode != 0:
        stderr = resolved.stderr.decode("utf-8", "replace").strip()
        why = stderr.partition("\n")[0]
        hint = safe_directory_hint(stderr) or "fetch it first, because a shallow checkout contains only one commit"
        raise UsageError(f"{option} {ref!r} is not a commit in this repository{f': {why}' if why else ''}", hint=hint)
    commit = resolved.stdout.decode("ascii").strip()
    return FileAtRef(commit, read_committed_file(folder, commit, f"./{path.name}"))


def follow_links(commit: str, path: str) -> tuple[str, ...]:
    """Return the symbolic links that a path passes through at a commit, followed by the file that it ends at."""
    links: list[str] = []
    for _ in range(_MAX_LINKS):
        parts = (str(one) for one in (*reversed(Path(path).parents), Path(path)) if one.name not in ("", os.pardir))
        link = next((one for one in parts if git_output(Path(), "ls-tree", commit, "--", one).startswith(_SYMLINK_MODE)), None)
        if link is None:
            break
        links.append(link)
        target = git_output(Path(), "cat-file", "blob", f"{commit}:./{link}")
        path = os.path.normpath(Path(link).parent / target / Path(path).relative_to(link))
    return (*links, path)
