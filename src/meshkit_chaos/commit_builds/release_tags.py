"""Lists the releases that precede a commit, from git tags."""

from __future__ import annotations

import re
from fnmatch import fnmatchcase
from typing import Final

from meshkit_chaos.commit_builds.commit_range import Commit
from meshkit_chaos.commit_builds.git_repository import SourceRepository
from meshkit_chaos.errors import CannotRun
from meshkit_chaos.git import git_output
from meshkit_chaos.scenario.upgrade_settings import LAST_RELEASE

_VERSION: Final = re.compile(r"[vV]?\d+(\.\d+)*(\.post\d+|\+[\w.]+)?")
_PRE_RELEASE: Final = re.compile(r"(?i)[\d*][-._]?((alpha|beta|rc|pre|dev|snapshot|nightly)|[ab]\d)")


def list_releases(repository: SourceRepository, pattern: str, *, head: Commit) -> list[str]:
    """Return the matching tags in the history of ``head``, highest version first. Raises CannotRun if there are none."""
    if git_output(repository.root, "rev-parse", "--is-shallow-repository") == "true":
        raise CannotRun(
            f"the last release cannot be found, because {repository.root} is a shallow clone",
            hint="run `git fetch --unshallow --tags`; in CI, generate the pipelines again with `pipelines init`",
        )
    tags = git_output(
        repository.root, "for-each-ref", "--format=%(refname:strip=2)", f"--merged={head.id}", "refs/tags"
    ).split()
    if releases := sort_releases(tags, pattern):
        return releases
    wanted = "is a version such as v1.4.2" if pattern == LAST_RELEASE else f"matches {pattern!r}"
    raise CannotRun(
        f"there is no release to upgrade from: no tag in the history of {head.short} {wanted}",
        hint="tag a release or run `git fetch --tags`; for other tag names, write `from: {release: PATTERN}`",
    )


def sort_releases(tags: list[str], pattern: str) -> list[str]:
    """Return the tags that match a pattern, highest version first. Pre-releases match only if the pattern names them."""
    if pattern == LAST_RELEASE:
        matching = [tag for tag in tags if _VERSION.fullmatch(tag)]
        matching = [tag for tag in matching if "." in tag] or matching  # beside 1.4.2, a bare number is a date or an alias
    else:
        any_stage = _PRE_RELEASE.search(pattern)
        matching = [tag for tag in tags if fnmatchcase(tag, pattern) and (any_stage or not _PRE_RELEASE.search(tag))]
    return sorted(matching, key=lambda tag: ([int(number) for number in re.findall(r"\d+", tag)], tag), reverse=True)
