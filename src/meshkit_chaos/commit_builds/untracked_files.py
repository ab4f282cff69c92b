"""Finds new files that may be part of the checkout's build, although no commit has them."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from meshkit_chaos.commit_builds.build_cache import BuildRecipe
from meshkit_chaos.commit_builds.outside_inputs import NOT_READ, read_small_text
from meshkit_chaos.git import git_output
from meshkit_chaos.native_binaries.directory_content import is_skipped

_SCRATCH_FILE: Final = re.compile(r"(\.(log|out|pid|tmp|bak|orig|rej|sw[op]|patch|diff|DS_Store)|~)$|\.egg-info/")


def list_untracked(directory: Path) -> list[Path]:
    """Return the files in a directory that git neither tracks nor ignores, except documentation and this tool's output."""
    names = git_output(directory, "ls-files", "-z", "--others", "--exclude-standard").split("\0")[:-1]
    files = (Path(name) for name in names if not NOT_READ.fullmatch(name))
    return [file for file in files if not any(is_skipped(directory / one) for one in (file, *file.parents[:-1]))]


def find_untracked_inputs(root: Path, recipe: BuildRecipe) -> dict[str, bool]:
    """Return the untracked files that a build may use, and for each whether it looks like the project's source."""
    tracked = [Path(name) for name in git_output(root, "ls-files", "-z").split("\0")[:-1]]
    siblings = {(file.parent, file.suffix) for file in tracked if file.suffix and file.parent.parts}
    suffixes = {file.suffix for file in tracked} - {"", ".txt"}
    sources = [binary.path for binary in recipe.varied if not binary.build]
    outputs = [binary.path for binary in recipe.varied if binary.build]
    tests, found = Path(recipe.folder), {}
    for file in list_untracked(root):
        if any(map(file.is_relative_to, outputs)) or (tests != root and (root / file).parent == tests):
            continue
        if any(map(file.is_relative_to, sources)):
            found[str(file)] = file.suffix in suffixes
        elif outputs or recipe.sources.built_members:
            found[str(file)] = (file.parent, file.suffix) in siblings
    return found


def select_possible_source(root: Path, untracked: Sequence[str], readers: Iterable[Path]) -> list[str]:
    """Return the untracked files that a program may load, which is any but a log or a backup.

    CI jobs write their own files at the repository's root, so a new entry there counts only if one of ``readers`` names it.
    """
    if not (files := [Path(name) for name in untracked if not _SCRATCH_FILE.search(name)]):
        return []
    tracked = {name.partition("/")[0] for name in git_output(root, "ls-files", "-z").split("\0")}
    words = {word for file in readers for word in re.findall(r"[\w-]+", read_small_text(file))} | {"__main__"}
    return [str(file) for file in files if file.parts[0] in tracked or Path(file.parts[0]).stem.lstrip(".") in words]
