"""Separates a developer's uncommitted edits from the version stamps that a release job writes into tracked files."""

from __future__ import annotations

import re
from collections.abc import Collection
from pathlib import Path
from typing import Final

from meshkit_chaos.commit_builds.hidden_edits import list_hidden_edits
from meshkit_chaos.git import git_output, read_committed_file

_STAMP_NAME: Final = re.compile(r"(?i)version|commit|revision|buil[dt]|release|sha|tag")
_DATE: Final = r"\d{4}-\d\d-\d\d"
_STAMP_VALUE: Final = rf"v?\d+(\.|, ?)\d+|{_DATE}|[0-9a-f]{{7,40}}\b"
_BARE_STAMP: Final = re.compile(rf"""["']?(({_STAMP_VALUE})\S*|\d+)""")
_STAMP_SETTING: Final = re.compile(
    r"""(?ix) (version|commit|revision|buil[dt]|release|sha|tag)
    ([_.-]?(info|id|hash|number|date|time|timestamp|at|string|prefix))?
    _*["']? (:?\ (&?str|[sS]tring))? (\ *(:?=(?!=)|[:(])\ *|>|\ +) [("']*"""
)
_FORMAT_VERSION: Final = re.compile(
    r"(?i)(protocol|proto|wire|schema|format|api|storage|log|wal|snapshot|min|max)[_. -]?version"
)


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
        if is_stamp_file(path) and has_only_stamps(root, path, "HEAD"):  # elsewhere, it may be a dependency's version
            return True
        return bool(lines) and all(value.search(line) and _STAMP_NAME.search(f"{Path(path).name} {line}") for line in lines)

    return set(list_hidden_edits(root)) | {
        path for (path, span), lines in read_edits(root).items() if (path, span) not in rewritten and not is_stamp(path, lines)
    }


def has_only_stamps(root: Path, path: str, revision: str) -> bool:
    """Return whether a file of the checkout differs from a revision in nothing but stamps."""
    try:
        current = (root / path).read_bytes()
    except OSError:
        return False
    committed = read_committed_file(root, revision, path) or b""
    return is_only_stamped(path, committed.decode("latin-1"), current.decode("latin-1"))


def is_only_stamped(path: str, committed: str, current: str) -> bool:
    """Return whether two texts of a file differ in nothing but stamps of any version, commit or date.

    A generated file, such as ``VERSION`` or ``_version.py``, may be rewritten as a whole, if it gets such a stamp.
    """
    old, new = ([line.rstrip() for line in text.splitlines() if line.strip()] for text in (committed, current))
    removed, added = set(old) - set(new), set(new) - set(old)
    is_generated = is_stamp_file(path) and (Path(path).name.startswith("_") or not old or len(new) == 1)
    if is_generated and any(_BARE_STAMP.fullmatch(line) or _sets_new_stamp(line, committed) for line in added):
        return True
    has_same_rest = [line for line in old if line not in removed] == [line for line in new if line not in added]
    replaces_stamps = len(removed) <= len(added) and all(_STAMP_SETTING.search(line) for line in removed)
    return has_same_rest and replaces_stamps and all(_sets_new_stamp(line, committed) for line in added)


def _sets_new_stamp(line: str, committed: str) -> bool:
    """Return whether a line gives a name such as ``APP_VERSION`` a new value such as "1.5". A format's version is no stamp."""
    for setting in () if _FORMAT_VERSION.search(line) else _STAMP_SETTING.finditer(line):
        is_build_number = setting[0].lower().startswith("buil")
        value = re.match(rf"({_STAMP_VALUE}{'|[0-9]' * is_build_number})[\w.+:-]*", line[setting.end() :])
        if value and not re.search(rf"{re.escape(setting[0] + value[0])}(?![\w.+:-])", committed):
            return True
    return False


def is_stamp_file(path: str) -> bool:
    """Return whether a file is named like a generated stamp, such as ``_version.py`` or ``BuildInfo.cs``."""
    return bool(re.fullmatch(r"(?i)[_.]*(git[_-]?)?(version|commit|revision|build)([_-]?info)?_*", Path(path).stem))
