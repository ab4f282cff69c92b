"""Finds new files that may be part of the checkout's build, although no commit has them."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from pathlib import Path

from meshkit_chaos.commit_builds.build_cache import BuildRecipe
from meshkit_chaos.commit_builds.outside_inputs import NOT_READ, read_small_text
from meshkit_chaos.git import git_output
from meshkit_chaos.native_binaries.directory_content import is_skipped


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


def select_referenced_code(root: Path, untracked: Sequence[str], is_source: Callable[[str], bool]) -> list[str]:
    """Return the untracked files that tracked source seems to load, unlike a scratch file or a log.

    Such a file has the suffix of a tracked source file, and one of those mentions its name, or that of its new directory.
    """
    if not untracked:
        return []
    tracked = [Path(name) for name in git_output(root, "ls-files", "-z").split("\0")[:-1] if is_source(name)]
    suffixes, directories = {file.suffix for file in tracked} - {""}, {one for file in tracked for one in file.parents}
    words = {word for file in tracked for word in re.findall(r"[\w-]+", read_small_text(root / file))}

    def is_mentioned(file: Path) -> bool:
        return file.stem in words or any(one.name in words for one in file.parents if one not in directories)

    return [name for name in untracked if Path(name).suffix in suffixes and is_mentioned(Path(name))]
