"""The versions of environment files in git, followed across renames."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterator
from functools import cache, partial
from pathlib import Path

from meshkit_chaos.gate.environment_file_diff import EnvironmentChange, changed_settings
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
        changes, edited = [], set()
        for status in filter(None, words):
            old = next(words)
            new = next(words) if status.startswith(("R", "C")) else old
            if new.lower().endswith((".yaml", ".yml", ".json")):
                old, new = (os.path.relpath(Path(top, name)) for name in (old, new))
                changes.append(EnvironmentChange(self.load(old, commit), self.load(new, other)))
                edited.add(new)
        changes += self._inherited_changes(commit, other, edited) if edited else ()
        return _pair_by_name([one for one in changes if any(one)])

    def _inherited_changes(self, commit: str, other: str, edited: set[str]) -> Iterator[EnvironmentChange]:
        """Yield the environments whose own file is not among the ``edited`` ones, but whose base files differ."""
        for path in sorted(_extending_files(other) - edited):
            if (old := self.load(path, commit)) != (new := self.load(path, other)):
                yield EnvironmentChange(old, new)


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
    return _load_after_restore(path, commit, (), commit)


def _load_after_restore(path: str, build: str, restored: Collection[str], source: str) -> EnvironmentDescription | None:
    """Load an environment file as a checkout of ``build`` has it, after some files were ``restored`` from another commit."""
    from meshkit_chaos.scenario.yaml_file_loaders import load_environment  # noqa: PLC0415  # only with a ref

    def read(file: str) -> bytes | None:
        return _read_at(source if file in restored else build, file)

    return load_environment(data, path=path, read_base=read).value if (data := read(path)) is not None else None


def restore_keeps_settings(build: str, restored: Collection[str], source: str) -> bool:
    """Return whether all environments of a build keep their settings if files that they may extend are restored."""
    for path in sorted(_extending_files(build) - set(restored)):
        if (own := _load_environment_at(path, build)) is not None:
            mixed = _load_after_restore(path, build, restored, source)
            if mixed is None or changed_settings(own, mixed):
                return False
    return True


def mixed_versions(path: str, build: str, other: str) -> Iterator[EnvironmentDescription]:
    """Yield a build's environment with only some of its files from another commit: each single file, and all base files."""
    if other != build and (bases := base_files_at(path, build)):
        for restored in dict.fromkeys((bases, *((file,) for file in (path, *bases)))):
            if (version := _load_after_restore(path, build, restored, other)) is not None:
                yield version


def _extending_files(commit: str) -> set[str]:
    """Return the paths of the files that may extend another one at a commit."""
    top = Path(git_output(Path(), "rev-parse", "--show-toplevel"))
    matches = git_output(top, "grep", "-lzw", "-e", "extends", commit, "--", "*.yaml", "*.yml", "*.json").split("\0")
    return {os.path.relpath(top / match.removeprefix(f"{commit}:")) for match in matches if match}


def base_files_at(path: str, commit: str) -> tuple[str, ...]:
    """Return the paths of the files that an environment file extends at a commit, directly or indirectly."""
    from meshkit_chaos.scenario.environment_inheritance import merge_with_bases  # noqa: PLC0415  # only with a ref

    data = _read_at(commit, path)
    return tuple(merge_with_bases(data, path=path, read_base=partial(_read_at, commit)).sources)[1:] if data else ()


def _read_at(commit: str, path: str) -> bytes | None:
    if not path or not commit or Path(path).is_absolute():
        return None
    return read_committed_file(Path(), commit, f"./{path}")  # the checkout may lack the file's directory
