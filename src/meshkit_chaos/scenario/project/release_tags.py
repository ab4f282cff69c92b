"""Lists the releases that precede a commit, from git tags."""

import re
from collections.abc import Iterator
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Final

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.base.git import git_output, is_shallow
from meshkit_chaos.scenario.environment.settings import LAST_RELEASE

_VERSION: Final = re.compile(r"[vV]?\d+(\.\d+)*(\.post\d+|\+[\w.]+)?")
_DATE: Final = re.compile(r"[vV]?20\d\d")
_PRE_RELEASE: Final = re.compile(r"(?i)[\d*][-._]?((alpha|beta|rc|pre|dev|snapshot|nightly)|[ab]\d)")


def list_releases(root: Path, pattern: str, *, head: str) -> list[str]:
    """Return the matching tags in the history of ``head``, highest version first. Raises CannotRun if there are none."""
    if is_shallow(root):
        raise CannotRun(
            f"the last release cannot be found, because {root} is a shallow clone",
            hint="run `git fetch --unshallow --tags`; in CI, generate the pipelines again with `pipelines init`",
        )
    if releases := releases_in_history(root, pattern, head=head):
        return releases
    wanted = "is a version such as v1.4.2" if pattern == LAST_RELEASE else f"matches {pattern!r}"
    raise CannotRun(
        f"there is no release to upgrade from: no tag in the history of {head[:10]} {wanted}",
        hint="tag a release or run `git fetch --tags`; for other tag names, write `from: {release: PATTERN}`",
    )


def releases_in_history(root: Path, pattern: str, *, head: str) -> list[str]:
    """Return the matching tags in the history of ``head``, highest version first."""
    releases = sort_releases(_list_tags(root, f"--merged={head}"), pattern)
    numbered = [tag for tag in releases if not _DATE.match(tag)]
    if numbered and numbered != releases:  # a year is a high number, but must not outrank a version that follows it
        earlier = _list_tags(root, f"--merged=refs/tags/{numbered[0]}")
        releases.sort(key=lambda tag: tag in earlier and tag not in numbered)
    return releases


def describe_other_candidates(root: Path, pattern: str, releases: list[str], *, head: str) -> Iterator[str]:
    """Describe the tags that the user may mean by "the last release", although they are not the first of ``releases``."""
    newest, numbered = releases[0], [tag for tag in releases if not _DATE.match(tag)]
    if numbered and newest != numbered[0]:
        yield f"the date {newest} counts as a later release than {numbered[0]}; choose with `from: {{release: PATTERN}}`"
    elsewhere = _list_tags(root, f"--no-merged={head}", f"--no-contains={head}")
    if (highest := sort_releases([newest, *elsewhere], pattern)[0]) != newest:
        yield (
            f"the release {highest} is ignored, because it is not in the history of your checkout; to upgrade from it, "
            "merge it, or name its build or image in `upgrade.from`"
        )


def read_trees(root: Path, tags: list[str]) -> tuple[str, ...]:
    """Return the hash of each tag's files, which identifies a release even if its tag is later moved or renamed."""
    return tuple(git_output(root, "rev-parse", *(f"refs/tags/{tag}^{{tree}}" for tag in tags)).split())


def _list_tags(root: Path, *filters: str) -> list[str]:
    return git_output(root, "for-each-ref", "--format=%(refname:strip=2)", *filters, "refs/tags").split()


def sort_releases(tags: list[str], pattern: str) -> list[str]:
    """Return the tags that match a pattern, highest version first. Pre-releases match only if the pattern names them."""
    if pattern == LAST_RELEASE:
        matching = [tag for tag in tags if _VERSION.fullmatch(tag)]
        matching = [tag for tag in matching if "." in tag] or matching  # beside 1.4.2, a bare number is a date or an alias
    else:
        any_stage = _PRE_RELEASE.search(pattern)
        matching = [tag for tag in tags if fnmatchcase(tag, pattern) and (any_stage or not _PRE_RELEASE.search(tag))]
    return sorted(matching, key=lambda tag: ([int(number) for number in re.findall(r"\d+", tag)], tag), reverse=True)
