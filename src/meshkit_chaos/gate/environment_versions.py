"""The versions of environment files in git, followed across renames."""

from __future__ import annotations

import os
from functools import cache
from pathlib import Path

from meshkit_chaos.gate.environment_file_diff import EnvironmentChange
from meshkit_chaos.git import git_output, read_committed_file
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription


class EnvironmentVersions:
    """A cached reader of environment files at any commit. Paths are relative to the working directory."""

    def __init__(self) -> None:
        self.load = cache(_load_environment_at)
        self.changes = cache(self._find_changes)

    def path_at(self, path: str, commit: str, other: str) -> str:
        """Return the path that a commit's environment file has in another commit. It is unchanged if there is no rename."""
        if self.load(path, other) is not None:
            return path
        return next((new.path for old, new in self.changes(commit, other) if old and new and old.path == path), path)

    def _find_changes(self, commit: str, other: str) -> tuple[EnvironmentChange, ...]:
        """Return the environment files that were edited, renamed, added or deleted between two commits."""
        if not commit or not other or commit == other:
            return ()
        top = git_output(Path(), "rev-parse", "--show-toplevel")
        options = ("--name-status", "--find-renames=40%", "--no-relative", "-z", "--end-of-options")
        words = iter(git_output(Path(), "diff", *options, commit, other).split("\0"))
        changes = []
        for status in filter(None, words):
            old = next(words)
            new = next(words) if status.startswith(("R", "C")) else old
            if new.lower().endswith((".yaml", ".yml", ".json")):
                old, new = (os.path.relpath(Path(top, name)) for name in (old, new))
                changes.append(EnvironmentChange(self.load(old, commit), self.load(new, other)))
        return _pair_by_name([one for one in changes if any(one)])


def _pair_by_name(changes: list[EnvironmentChange]) -> tuple[EnvironmentChange, ...]:
    """Treat a deleted and an added file as a rename if only they share a ``name``. Git confuses files that are nearly equal."""
    moved = [index for index, (old, new) in enumerate(changes) if not old or not new or old.path != new.path]
    for name in sorted({old.name for old, _ in changes if old}):
        sources = [index for index in moved if (old := changes[index].own) and old.name == name]
        targets = [index for index in moved if (new := changes[index].later) and new.name == name]
        if len(sources) == len(targets) == 1:
            source, target = changes[sources[0]], changes[targets[0]]
            changes[targets[0]] = EnvironmentChange(target.own, source.later)
            changes[sources[0]] = EnvironmentChange(source.own, target.later)
    return tuple(one for one in changes if any(one))


def _load_environment_at(path: str, commit: str) -> EnvironmentDescription | None:
    """Load an environment file at a commit, or return None if it is missing or invalid."""
    from meshkit_chaos.scenario.yaml_file_loaders import load_environment  # noqa: PLC0415  # only with a ref

    if not path or not commit or Path(path).is_absolute():
        return None
    data = read_committed_file(Path(), commit, f"./{path}")  # the checkout may lack the file's directory
    return load_environment(data, path=path).value if data is not None else None
