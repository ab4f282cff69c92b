"""Resolves commit names and ancestry with git."""

import re
from collections.abc import Callable
from functools import cache
from pathlib import Path

from msgspec import structs

from meshkit_chaos.base.git import git_output
from meshkit_chaos.gate.subject import Subject
from meshkit_chaos.history.timeline import MIN_HASH_LENGTH

_HASH = re.compile(rf"[0-9a-fA-F]{{{MIN_HASH_LENGTH},}}")
_TAGS = "refs/tags/"
_MAX_ANCESTORS = 5000
_SHORTEST_HASH = 4
"""Git accepts a hash of this length. Such a short one may also name another commit, so it counts as a movable name."""


def full_hash(name: str, folder: Path) -> str:
    """Return the hash of the commit that a ref or short hash names, or an empty string if git does not know it."""
    return (
        git_output(folder, "rev-parse", "--verify", "--quiet", "--end-of-options", f"{name}^{{commit}}") if name.strip() else ""
    )


def with_full_hashes(names: tuple[str, ...]) -> tuple[str, ...]:
    """Return each commit's name and its hash, because a history may have stored either."""
    return tuple(label for name in names if name.strip() for label in (name, full_hash(name.strip(), Path())) if label)


def pin_subject(labels: dict[str, str], folder: Path) -> dict[str, str]:
    """Return the labels that identify a build, with git names that can move replaced, ready to be stored.

    A ref given as ``commit`` becomes its hash, and a tag given as ``branch`` becomes ``tag``. Hashes, and values that git does
    not know, stay unchanged.
    """
    labels = dict(labels)
    commit = labels.get("commit", "").strip()
    if (commit_hash := full_hash(commit, folder)) and not _abbreviates(commit, commit_hash):
        labels["commit"] = commit_hash
    if tag := _resolve_tag(labels.get("branch", ""), folder):
        del labels["branch"]
        labels.setdefault("tag", tag)
    return labels


def _abbreviates(name: str, commit_hash: str) -> bool:
    """Return whether a name is the start of a hash. A shorter name than git accepts is a ref that matches by chance."""
    return len(name) >= _SHORTEST_HASH and commit_hash.startswith(name.lower())


def _resolve_tag(name: str, folder: Path) -> str:
    """Return the tag that a name refers to, if any. CI systems use one variable for the branch or tag that started a job."""
    if name.startswith(_TAGS):
        return name.removeprefix(_TAGS)
    if not name or not full_hash(_TAGS + name, folder):
        return ""
    return "" if any(full_hash(f"{place}/{name}", folder) for place in ("refs/heads", "refs/remotes/origin")) else name


def with_git_details(subject: Subject, folder: Path) -> Subject:
    """Return the build under test with its commit's full hash, date and current names filled in from git."""
    given = subject.commit.strip()
    if not (commit_hash := full_hash(given, folder)):
        return subject
    tags = git_output(folder, "for-each-ref", "--format=%(refname:strip=2) %(objectname)", "--points-at", commit_hash, _TAGS)
    names = (name for name in (given, *tags.split()) if not _abbreviates(name, commit_hash))
    ambiguous = (commit_hash[:length] for length in range(_SHORTEST_HASH, MIN_HASH_LENGTH))
    return structs.replace(
        subject,
        pairs=subject.pairs if _abbreviates(given, commit_hash) else subject.pairs | {"commit": commit_hash},
        full_hash=commit_hash,
        movable=tuple(dict.fromkeys((*names, *ambiguous))),
        committed=_ordered_commit_date(commit_hash, folder),
    )


def _ordered_commit_date(commit: str, folder: Path) -> int:
    """Return a commit's date in ns, plus 1 ns for each ancestor from the same second, which orders rebased commits."""
    date = commit_date(commit, folder)
    return date + int(git_output(folder, "rev-list", "--count", f"--max-age={date // 10**9}", f"{commit}^@") or 0)


def build_ancestry_check(folder: Path) -> Callable[[str, str], bool]:
    """Return a cached check of whether git shows that the first commit hash is a proper ancestor of the second."""

    @cache
    def ancestors_of(commit: str) -> str:
        listed = git_output(folder, "rev-list", f"--max-count={_MAX_ANCESTORS}", "--end-of-options", f"{commit}^@", "--")
        return f"\n{listed}"

    def is_ancestor(commit: str, other: str) -> bool:
        are_hashes = all(map(_HASH.fullmatch, (commit, other)))
        return are_hashes and commit != other and f"\n{commit.lower()}" in ancestors_of(other)

    return is_ancestor


def commit_date(commit: str, folder: Path) -> int:
    """Return a commit's date in nanoseconds since the epoch, or 0 if git does not know the commit."""
    seconds = git_output(folder, "show", "--no-patch", "--no-show-signature", "--format=%ct", commit)
    return int(seconds) * 10**9 if seconds.isdigit() else 0


def differs_only_in(file: Path, commit: str, other: str) -> bool:
    """Return whether ``file`` is the only difference between two commits."""
    first, second = (full_hash(name, file.parent) for name in (commit, other))
    if not first or not second:
        return False
    changed = git_output(file.parent, "diff", "--name-only", "--no-renames", first, second).splitlines()
    return changed == [git_output(file.parent, "rev-parse", "--show-prefix") + file.name]
