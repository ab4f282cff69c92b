"""Detection of commits whose changes reached a build through a squash, a rebase or a cherry-pick.

Git keeps no link to such a commit, so the changed lines are compared. One common line is enough, because a branch may have been
edited before it was merged. A wrong match only costs further test runs, while a missed one releases a known defect.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from meshkit_chaos.gate.candidate_build_matching import Subject
from meshkit_chaos.gate.commit_name_resolution import commit_date, full_hash
from meshkit_chaos.git import git_output

_PATCH: Final = (
    *("--patch", "--unified=0", "--find-renames", "--full-index", "--src-prefix=a/", "--dst-prefix=b/"),
    *("--no-color", "--no-ext-diff", "--no-textconv", "--no-relative"),
)
_HAS_WORD: Final = re.compile(r"\w")
_MAX_BRANCHES: Final = 10

_Change = tuple[str, str]
"""A file's path, and a line that was added to it or removed from it."""


def find_squash(commit: str, subject: Subject, folder: Path, *, with_later_commits: bool) -> int | None:
    """Return the index in ``subject.ancestors`` of the newest commit that repeats changes of ``commit``, or None.

    ``with_later_commits``: also compare the changes of the branches that continue from the commit. Raises LookupError if git
    lacks the commit or its fork point.
    """
    build, known = subject.ancestors[0], full_hash(commit, folder)
    if not known or not (fork := git_output(folder, "merge-base", known, build)):
        raise LookupError(commit)
    index = {one: number for number, one in enumerate(subject.ancestors)}
    if not (wanted := set(_changes(git_output(folder, "diff", *_PATCH, fork, known)))):
        return subject.merged.get(fork, index.get(fork))  # it has the files of its fork point
    listing = ("for-each-ref", "--format=%(objectname)", "--contains", known, "--no-contains", build)
    tips = sorted(set(git_output(folder, *listing, "refs/heads", "refs/remotes").split())) if with_later_commits else []
    for tip in tips[:_MAX_BRANCHES]:
        wanted.update(_changes(git_output(folder, "diff", *_PATCH, f"{build}...{tip}")))
    if tips or not with_later_commits:  # all versions are known, so another replacement of the same line is unrelated
        extended = {path for path, line in wanted if line.startswith("+")}
        wanted = {(path, line) for path, line in wanted if not (line.startswith("-") and path in extended)}
    renamed = _renamed_files(git_output(folder, "diff", *_PATCH, "--diff-filter=R", fork, build))
    wanted |= {(renamed[path], line) for path, line in wanted if path in renamed}
    since = f"--max-age={commit_date(known, folder) // 10**9}"  # an older commit is the source of a backport
    options = ("--no-show-signature", "--first-parent", "-m", "--format=%x00%H", since, *_PATCH)
    for entry in f"\n{git_output(folder, 'log', *options, f'{fork}..{build}')}".split("\n\0")[1:]:
        name, _, patch = entry.partition("\n")
        if not wanted.isdisjoint(_changes(patch)):
            return index.get(name)
    return None


def _file_patches(patch: str) -> Iterator[tuple[str, str, list[str], str]]:
    """Yield each file's old path, new path, header lines and hunks. Paths are only compared, so git's quoting stays."""
    for section in f"\n{patch}".split("\ndiff --git ")[1:]:
        header, _, hunks = section.partition("\n@@")
        title, *lines = header.split("\n")
        moved = [line.split(" ", 2)[2] for line in lines if line.startswith(("rename from ", "rename to "))]
        old, new = moved or [title[len(title) // 2 + 1 :].replace("b/", "", 1)] * 2
        yield old, new, lines, hunks


def _changes(patch: str) -> Iterator[_Change]:
    """Yield the changed lines of a patch, except those that are only punctuation, which unrelated commits share."""
    for old, new, header, hunks in _file_patches(patch):
        lines = [line[0] + line[1:].strip() for line in hunks.split("\n") if line.startswith(("+", "-"))]
        # Without such lines, the header identifies the change: a binary file's new hash, a new mode or a new name.
        marks = [line for line in lines if _HAS_WORD.search(line)] or [line.rpartition("..")[2] for line in header] + lines
        yield from ((path, mark) for path in {old, new} for mark in marks if not mark.startswith(("--- ", "+++ ", "Binary ")))


def _renamed_files(patch: str) -> dict[str, str]:
    """Map the old path of each renamed file in a patch to its new path."""
    return {old: new for old, new, _, _ in _file_patches(patch)}
