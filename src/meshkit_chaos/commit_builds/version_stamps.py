"""Separates a developer's uncommitted edits from the version stamps that a release job writes into tracked files."""

from __future__ import annotations

import re
from collections.abc import Collection
from pathlib import Path
from typing import Final

from meshkit_chaos.commit_builds.hidden_edits import list_hidden_edits
from meshkit_chaos.git import git_output

_STAMP_NAME: Final = re.compile(r"(?i)version|commit|revision|buil[dt]|release|sha|tag")
_DATE: Final = r"\d{4}-\d\d-\d\d"


def read_edits(root: Path) -> dict[tuple[str, str], list[str]]:
    """Return the new lines of each uncommitted edit, by its file and the range of committed lines that it replaces."""
    edits = {}
    for path in filter(
        None, git_output(root, "--no-optional-locks", "diff", "--name-only", "--no-renames", "-z", "HEAD").split("\0")
    ):
        diff = git_output(root, "--literal-pathspecs", "diff-index", "--unified=0", "--text", "HEAD", "--", path)
        for hunk in diff.split("\n@@ -")[1:]:
            edits[path, hunk.partition(" ")[0]] = re.findall(r"(?m)^\+(.*\S)", hunk)
    return edits


def find_edited_files(root: Path, *, tag: str, commit: str, rewritten: Collection[tuple[str, str]]) -> set[str]:
    """Return the files with edits other than stamps. ``rewritten`` has the lines that the commit's own build replaces."""
    numbers = re.findall(r"\d+(?:\.\d+)+", tag) or re.findall(r".*\D\d+", tag)
    value = re.compile("|".join([_DATE, commit[:7], *(rf"(?<![\d.]){re.escape(one)}(?!\.?\d)" for one in numbers)]))

    def is_stamp(path: str, lines: list[str]) -> bool:
        return bool(lines) and all(value.search(line) and _STAMP_NAME.search(f"{Path(path).name} {line}") for line in lines)

    return set(list_hidden_edits(root)) | {
        path for (path, span), lines in read_edits(root).items() if (path, span) not in rewritten and not is_stamp(path, lines)
    }


def may_be_stamped(file: Path, tree: str) -> bool:
    """Return whether every line in which a file differs from a tree may be a stamp. An edit that git hides is no stamp."""
    diff = git_output(file.parent, "--literal-pathspecs", "diff-index", "--unified=0", "--text", tree, "--", file.name)
    changed = re.findall(r"\n[+-](.*\S)", diff.partition("\n@@ ")[2])
    return is_stamp_file(file.name) or (bool(diff) and all(_STAMP_NAME.search(line) for line in changed))


def is_stamp_file(path: str) -> bool:
    """Return whether a file is named like a generated stamp, such as ``_version.py`` or ``BuildInfo.cs``."""
    return bool(re.fullmatch(r"(?i)[_.]*(git[_-]?)?(version|commit|revision|build)([_-]?info)?_*", Path(path).stem))
