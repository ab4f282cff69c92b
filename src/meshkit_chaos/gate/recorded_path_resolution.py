"""Resolution of the file paths that a run recorded to the files in git that they stand for.

A run records its paths as they were typed, perhaps on another machine or in another directory. Without this step, a run with
an absolute path would never be compared with the environment file in git.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from functools import cache, partial
from pathlib import Path, PurePath

from msgspec import structs

from meshkit_chaos.git import directory_in_repository, git_output
from meshkit_chaos.history.data_model import RecordedScenarios, rebase_path
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription


class RecordedPathResolver:
    """A cached lookup of recorded paths among the files of some commits, of which the first is the build.

    ``load_environment`` takes a path and a commit, and returns that version of an environment file.
    """

    def __init__(self, commits: Sequence[str], load_environment: Callable[[str, str], EnvironmentDescription | None]) -> None:
        self._commits = tuple(dict.fromkeys(filter(None, commits)))
        self._load_environment = load_environment
        self.directory = directory_in_repository(Path())
        self._tracked = cache(self._list_tracked_files)
        self._candidates = cache(self._find_candidates)

    def resolve(self, recorded: RecordedScenarios | None) -> RecordedScenarios | None:
        """Return a run's definitions with the paths that git knows them by. A path with no such file stays as it is."""
        if recorded is None:
            return None
        rebase = partial(rebase_path, start=recorded.directory, other=self.directory)
        file = rebase(recorded.file)
        environments = {
            scenario: self._resolve_environment(structs.replace(one, path=rebase(one.path)))
            for scenario, one in recorded.environments.items()
        }
        return structs.replace(recorded, file=next(iter(self._candidates(file)), file), environments=environments)

    def _resolve_environment(self, used: EnvironmentDescription) -> EnvironmentDescription:
        """Return an environment with the path of the file in git that has a matching path and the same ``name``."""
        for path in self._candidates(used.path):
            versions = (self._load_environment(path, commit) for commit in self._commits)
            if any(version is not None and version.name == used.name for version in versions):
                return structs.replace(used, path=path)
        return used

    def _find_candidates(self, path: str) -> list[str]:
        """Return the files in git that a recorded path may stand for, best match first, or none if git knows the path itself.

        One path must end with the other: an absolute path is longer, and a path from an unrecorded subdirectory is shorter.
        """
        parts = tuple(part for part in PurePath(os.path.normpath(path)).parts if part != os.pardir)
        if not parts:
            return []
        if not Path(path).is_absolute() and self._is_known(path):
            return []
        matches = [name for name in self._tracked() if name[-len(parts) :] == parts or parts[-len(name) :] == name]
        matches.sort(key=lambda name: (-min(len(name), len(parts)), len(name)))
        top = git_output(Path(), "rev-parse", "--show-toplevel") if matches else ""
        return [os.path.relpath(Path(top, *name)) for name in matches]

    def _is_known(self, path: str) -> bool:
        """Return whether git has or had a file at a path. A file that was removed before the build does not count."""
        if any(git_output(Path(), "ls-tree", commit, "--", path) for commit in self._commits):
            return True
        search, only = ("log", "-1", "--format=%H"), ("--", f":(literal){path}")
        return bool(git_output(Path(), *search, "--all", *only)) and not git_output(Path(), *search, self._commits[0], *only)

    def _list_tracked_files(self) -> list[tuple[str, ...]]:
        """Return the files of the commits, each as the parts of its path from the repository's root."""
        listings = (git_output(Path(), "ls-tree", "-rz", "--full-tree", "--name-only", commit) for commit in self._commits)
        return sorted({tuple(name.split("/")) for listing in listings for name in listing.split("\0") if name})
