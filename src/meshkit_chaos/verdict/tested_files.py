"""The lists of paths and hashes that a run records, how two of them differ, and why a run did not test its commit."""

import hashlib
import json
import posixpath
import re
from collections.abc import Iterable, Mapping, Sequence
from fnmatch import fnmatchcase
from typing import Final, Literal, NamedTuple

from msgspec import Struct

from meshkit_chaos.base.formatting import format_list
from meshkit_chaos.scenario.project.settings import PROJECT_FILE

FileList = dict[str, str]
"""The hash of each path. An empty hash means that the content is not known."""
Sameness = Literal["same", "different", "unknown"]
Unconfirmed = Literal["", "running-system", "prebuilt-binary"]
SETTINGS: Final = "(settings)"
"""The entry for the part of the environment file that configures the system."""
INPUTS: Final = "(inputs)"
"""The entry for the project's ``inputs``."""


class FileSelection(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What a project declares about its files, as paths and globs. A directory stands for everything in it."""

    inputs: tuple[str, ...] = ()
    sources: tuple[str, ...] = ()
    """The ``binaries`` that no command builds."""
    test: tuple[str, ...] = ()
    stamps: tuple[str, ...] = ()
    own: tuple[str, ...] = ()
    """The tool's files. The system's settings in an environment file are compared by their values."""
    other_projects: tuple[str, ...] = ()


class ContentScope(Struct, frozen=True, kw_only=True):
    """The files that matter to a run. With these, any commit can be compared with the run's, even if that one is gone."""

    selection: FileSelection
    environment_file: str
    test_files: tuple[str, ...]
    """The scenario file, the environment's files and the project file."""


class Content(Struct, frozen=True, kw_only=True):
    """The content of a commit within a scope. Commits with an equal ``system`` are the same build."""

    scope: ContentScope
    system: str
    """The hash of the system's files, without the stamps, and of its settings."""
    test: str
    """The hash of the test, the project file and the stamps. A pass counts only for commits in which it is equal too."""


class TestedFiles(Struct, frozen=True, kw_only=True):
    """What an invocation tested, and how that differs from the commit in its label. Paths start at the repository's root.

    The lists are empty if git does not know the commit. ``system`` has one entry for each top-level file or directory.
    """

    __test__ = False  # despite its name, pytest must not collect it

    system: FileList = {}
    test: FileList = {}
    content: Content | None = None
    """The content of the labelled commit, whatever the run used instead."""
    tree: str = ""
    """Git's hash of the commit's files."""
    edited: tuple[str, ...] = ()
    """The system's files that are not as the commit has them."""
    edited_tests: tuple[str, ...] = ()
    checkout: str = ""
    """The commit that the system came from instead, if that is known."""
    scenario_checkouts: dict[str, str] = {}
    """Like ``checkout``, for the scenarios whose ``binaries`` lie in a checkout of another commit."""
    outdated: bool = False
    """Whether the differences are those of an earlier ``env up``."""
    prebuilt: dict[str, tuple[str, ...]] = {}
    """By scenario, the images and the paths from the project's directory that are not known to come from the commit."""
    unconfirmed: Unconfirmed = ""
    """Why nothing shows that the system came from the commit."""


def compare_lists(first: Mapping[str, str], second: Mapping[str, str]) -> Sameness:
    """Return whether two lists describe the same content."""
    if not first or not second:
        return "unknown"
    if differing_paths(first, second):
        return "different"
    return "same" if all((*first.values(), *second.values())) else "unknown"


def differing_paths(first: Mapping[str, str], second: Mapping[str, str]) -> list[str]:
    """Return the paths that only one list has, or that have two different hashes."""
    pairs = ((path, first.get(path), second.get(path)) for path in sorted(first.keys() | second.keys()))
    return [path for path, own, other in pairs if own != other and "" not in (own, other)]


def hash_list(files: Mapping[str, str]) -> str:
    """Return one hash for a whole list. It is empty if any of the list's hashes is."""
    text = "\0".join(f"{path}\0{digest}" for path, digest in sorted(files.items()))
    return hashlib.sha256(text.encode()).hexdigest()[:16] if all(files.values()) else ""


def by_top_level(files: Mapping[str, str]) -> FileList:
    """Shorten a list to one entry for each top-level file and directory, so that its size does not grow with the source."""
    groups: dict[str, FileList] = {}
    for path, digest in files.items():
        name, slash, _ = path.partition("/")
        groups.setdefault(name + slash, {})[path] = digest
    return {name: hash_list(group) for name, group in sorted(groups.items())}


class Mismatch(NamedTuple):
    """What a run used instead of the commit's system, and how to avoid that."""

    cause: str
    hint: str


def describe_mismatch(edited: Sequence[str], checkout: str, unconfirmed: Unconfirmed, *, outdated: bool) -> Mismatch | None:
    """Explain the fields of ``TestedFiles``. Return None if the run tested the commit."""
    names, statement = format_list(map(repr, edited)), f"pass --deployed, or set `deployed: true` in {PROJECT_FILE}"
    if outdated:
        what = f"commit {checkout[:12]}" if checkout else f"another version of {names}"
        return Mismatch(f"an environment that runs {what}", "start the environment again in a clean checkout of the commit")
    if checkout:
        return Mismatch(
            f"the files or binaries of commit {checkout[:12]}", "check out the labelled commit, and build them there"
        )
    if edited:
        return Mismatch(
            f"uncommitted changes in {names}",
            f"commit them or, if a job writes those files, list them under `stamps` in {PROJECT_FILE}",
        )
    if unconfirmed == "running-system":
        return Mismatch("a system that was already running", f"if the commit is deployed there, {statement}")
    if unconfirmed == "prebuilt-binary":
        return Mismatch(
            "binaries whose commit is unknown",
            f"build them with `ci run --native`, or with `native build` and --built; or, if they are the commit's, {statement}",
        )
    return None


def find_undeclared(names: Iterable[str], declared: Iterable[str]) -> tuple[str, ...]:
    """Return the images and paths that no entry of ``third_party`` or ``built_from_commit`` covers."""
    patterns = [posixpath.normpath(entry) + suffix for entry in declared for suffix in ("", "/*")]
    return tuple(
        name for name in names if not any(fnmatchcase(form, one) for form in (name, untagged(name)) for one in patterns)
    )


def untagged(image: str) -> str:
    """Return an image's name without its tag and digest."""
    return re.sub(r"(:[^/:@]*)?(@sha256:\w+)?$", "", image, count=1)


def describe_prebuilt(names: Sequence[str]) -> Mismatch:
    """Explain images and paths of unknown origin, with the lines that declare them."""
    entries = json.dumps(list(dict.fromkeys(map(untagged, names))), ensure_ascii=False)
    return Mismatch(
        f"{format_list(map(repr, names))}, which neither git nor the run supplied",
        f"in {PROJECT_FILE}, add `third_party: {entries}` for what does not come from your source, or "
        f"`built_from_commit: {entries}` for what your pipeline builds before each run",
    )
