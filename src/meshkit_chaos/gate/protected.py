"""Files as they are at a ref of git: so policies and overrides come from the protected branch, not the commit under test."""

from __future__ import annotations

from pathlib import Path

from msgspec import Struct

from meshkit_chaos.errors import UsageError
from meshkit_chaos.git import run_git, what_to_do


class AtRef(Struct, frozen=True):
    """``data`` None: there is no such file at the ref."""

    commit: str
    data: bytes | None


def read_at(ref: str, path: Path, *, option: str) -> AtRef:
    """Read a file of the repository around it, at a ref. Raises UsageError where there is no such repository or ref."""
    folder = path.parent
    resolved = run_git(folder, "rev-parse", "--verify", "--quiet", "--end-of-options", f"{ref}^{{commit}}")
    if resolved.returncode != 0:
        said = resolved.stderr.decode("utf-8", "replace").strip()
        why = said.partition("\n")[0]
        hint = what_to_do(said) or "fetch it first, because a shallow checkout contains only one commit"
        raise UsageError(f"{option} {ref!r} is not a commit in this repository{f': {why}' if why else ''}", hint=hint)
    commit = resolved.stdout.decode("ascii").strip()
    shown = run_git(folder, "cat-file", "blob", f"{commit}:./{path.name}")
    return AtRef(commit, shown.stdout if shown.returncode == 0 else None)
