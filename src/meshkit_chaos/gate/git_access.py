"""Git commands for the gate, which reads policies and overrides from the protected branch, not the tested commit."""

from __future__ import annotations

from pathlib import Path

from msgspec import Struct

from meshkit_chaos.errors import UsageError
from meshkit_chaos.git import read_committed_file, run_git, safe_directory_hint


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
