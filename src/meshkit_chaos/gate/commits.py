"""What git knows about the commit that a user names. A name that can move is never the identity of a build."""

from __future__ import annotations

from pathlib import Path

from msgspec import structs

from meshkit_chaos.gate.subject import LEAST, Subject
from meshkit_chaos.git import git_text

_TAGS = "refs/tags/"
_MOST_ANCESTORS = 5000
_SHORTEST_HASH = 4
"""Git accepts a hash of this length. Such a short one may also name another commit, so it counts as a movable name."""


def full_hash(name: str, folder: Path) -> str:
    """The hash of the commit that a ref or a short hash names, or an empty string if git does not know it."""
    return (
        git_text(folder, "rev-parse", "--verify", "--quiet", "--end-of-options", f"{name}^{{commit}}") if name.strip() else ""
    )


def pinned(pairs: dict[str, str], folder: Path) -> dict[str, str]:
    """A subject as it is stored. A ref given as ``commit`` becomes its hash, and a tag given as ``branch`` becomes ``tag``.

    A hash and a value that git does not know stay as they are.
    """
    pairs = dict(pairs)
    commit = pairs.get("commit", "").strip()
    if (whole := full_hash(commit, folder)) and not whole.startswith(commit.lower()):
        pairs["commit"] = whole
    if tag := _tag(pairs.get("branch", ""), folder):
        del pairs["branch"]
        pairs.setdefault("tag", tag)
    return pairs


def _tag(name: str, folder: Path) -> str:
    """CI systems have one variable for the branch or the tag that started a job."""
    if name.startswith(_TAGS):
        return name.removeprefix(_TAGS)
    if not name or not full_hash(_TAGS + name, folder):
        return ""
    return "" if any(full_hash(f"{place}/{name}", folder) for place in ("refs/heads", "refs/remotes/origin")) else name


def as_git_knows(subject: Subject, folder: Path) -> Subject:
    """The subject with the full hash of its commit, the names that point to it now, its date and its ancestors."""
    given = subject.commit.strip()
    if not (whole := full_hash(given, folder)):
        return subject
    tags = git_text(folder, "tag", "--points-at", whole).splitlines()
    objects = git_text(folder, "for-each-ref", "--format=%(objectname)", "--points-at", whole, _TAGS).split()
    names = (name for name in (given, *tags, *objects) if not whole.startswith(name.lower()))
    ambiguous = (whole[:length] for length in range(_SHORTEST_HASH, LEAST))
    return structs.replace(
        subject,
        pairs=subject.pairs if whole.startswith(given.lower()) else subject.pairs | {"commit": whole},
        aliases=(whole,),
        movable=tuple(dict.fromkeys((*names, *ambiguous))),
        committed=commit_date(whole, folder),
        ancestors=tuple(git_text(folder, "rev-list", "--first-parent", f"--max-count={_MOST_ANCESTORS}", whole).split()),
        shallow=is_shallow(folder),
    )


def is_shallow(folder: Path) -> bool:
    return git_text(folder, "rev-parse", "--is-shallow-repository") == "true"


def commit_date(commit: str, folder: Path) -> int:
    """In ns, or 0 if git does not know the commit."""
    seconds = git_text(folder, "show", "--no-patch", "--no-show-signature", "--format=%ct", commit)
    return int(seconds) * 10**9 if seconds.isdigit() else 0


def differs_only_in(file: Path, one: str, other: str) -> bool:
    """Whether two commits have the same content, apart from one file."""
    first, second = (full_hash(name, file.parent) for name in (one, other))
    if not first or not second:
        return False
    changed = git_text(file.parent, "diff", "--name-only", "--no-renames", first, second).splitlines()
    return changed == [git_text(file.parent, "rev-parse", "--show-prefix") + file.name]
