"""Finds what a system runs although neither git nor the run supplies it: prebuilt images, and paths that git does not have.

Such a part may be stale, so the gate credits a pass only if the part reports the commit or the project declares it.
"""

import os
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path, PurePosixPath
from typing import Final, NamedTuple

from meshkit_chaos.base.errors import ChaosError
from meshkit_chaos.environments.binaries.version_overrides import settings_of
from meshkit_chaos.environments.kinds.driver import load_driver
from meshkit_chaos.environments.tested_files.checkout import is_outside
from meshkit_chaos.environments.tested_files.declarations import matches
from meshkit_chaos.environments.tested_files.recording import FilesOfCommit
from meshkit_chaos.scenario.environment.binaries import binaries_used_by, expand_variables
from meshkit_chaos.scenario.environment.model import ClientDescription, EnvironmentDescription
from meshkit_chaos.verdict.tested_files import differing_paths, find_undeclared, untagged

_HASH: Final = re.compile(r"(?<![0-9a-z])[0-9a-f]{7,64}(?![0-9a-z])")
_SCRIPT_SUFFIXES: Final = (".sh", ".bash", "")
_MAX_SCRIPT_LENGTH: Final = 100_000
_UNLISTED: Final = "the images that could not be listed"


class Prebuilt(NamedTuple):
    """The ``names`` of the parts whose origin is unknown, and another ``commit`` that one of the images reports."""

    names: tuple[str, ...]
    commit: str


def list_images(environment: EnvironmentDescription) -> dict[str, str]:
    """Return the images that a deployment does not build, with the revisions that they report."""
    try:
        return load_driver(environment).find_prebuilt_images(environment)
    except ChaosError:  # the deployment reports it
        return {_UNLISTED: ""}


def with_new_image(images: Mapping[str, str], environment: EnvironmentDescription) -> dict[str, str]:
    """Return the images after an upgrade to the new version."""
    if not (image := expand_variables(environment, settings_of(environment, "new").image)):
        return dict(images)
    return {name: revision for name, revision in images.items() if untagged(name) != untagged(image)} | {
        image: images.get(image, "")
    }


def find_prebuilt(files: FilesOfCommit, environment: EnvironmentDescription, images: Mapping[str, str]) -> Prebuilt:
    """Examine an environment's paths and ``images``. An image reports a commit by its revision label, or else by its tag."""
    names, other = [os.path.relpath(path, files.project.folder) for path in _find_paths_outside_git(files, environment)], ""
    for image, revision in images.items():
        tag = image.removeprefix(untagged(image)).partition("@")[0]
        commit = next(filter(None, map(files.checkout.resolve, _HASH.findall(f"{revision} {tag}"))), "")
        if not commit or not find_undeclared([image], files.project.third_party):
            names.append(image)
        elif differing_paths(files.committed, files.system_of(commit)):
            other = commit
    return Prebuilt(tuple(names), other)


def _find_paths_outside_git(files: FilesOfCommit, environment: EnvironmentDescription) -> list[str]:
    """Return the paths in the working tree that the system is given, but that are neither in the commit nor built."""
    checkout, folder = files.checkout, Path(environment.path).parent.absolute()
    built = [
        checkout.name_of(folder / expand_variables(environment, one.path)) for one in environment.binaries.values() if one.build
    ]
    existing = filter(os.path.exists, _list_named_paths(environment, checkout.root))  # unlike Path.exists, it accepts any text
    names = {checkout.name_of(name) for path in existing for name in (path, path.resolve())}  # a link may lead out of git
    names.update(_find_ignored_in_scripts(files, set(names)))
    return sorted(
        name
        for name in names
        if not (is_outside(name) or files.has_path(name) or matches(name, (*built, *files.declared.stamps)))
    )


def _find_ignored_in_scripts(files: FilesOfCommit, named: set[str]) -> list[str]:
    """Return the git-ignored paths whose names occur in the shell scripts among some files, or in the scripts that those name.

    A shell can compose a path in any way, so only the last part of each path is looked for.
    """
    checkout, tracked, text = files.checkout, files.committed.keys(), ""
    others, found = {path for path in tracked if PurePosixPath(path).suffix in _SCRIPT_SUFFIXES} - named, named & tracked
    while found:
        text += "\n".join(_read_script(checkout.root / path) for path in found) + "\n"
        others -= (found := {path for path in others if _mentions(text, path)})
    return [path for path in checkout.list_ignored() if _mentions(text, path)] if text.strip() else []


def _read_script(path: Path) -> str:
    """Return a shell script without its comments, or "" for any other file."""
    with suppress(OSError), path.open(encoding="utf-8", errors="replace") as file:
        text = file.read(_MAX_SCRIPT_LENGTH)
        if path.suffix in (".sh", ".bash") or re.match(r"#!.*sh\b", text):
            return re.sub(r"(?m)(^|\s)#.*", " ", text)
    return ""


def _mentions(text: str, path: str) -> bool:
    name = PurePosixPath(path).name
    return name in text and re.search(rf"(?<![\w.${{]){re.escape(name)}(?![\w-]|\.\w)", text) is not None


def _list_named_paths(environment: EnvironmentDescription, root: Path) -> Iterator[Path]:
    """Yield the local paths in the programs' commands, variables, files, binaries and mounts."""
    folder, driver, programs = Path(environment.path).parent.absolute(), load_driver(environment), environment.all_programs

    def expand(text: str) -> str:
        return expand_variables(environment, text).replace("${environment.dir}", str(folder))

    texts = [*environment.env.values(), *(text for program in programs for text in (*program.command, *program.env.values()))]
    texts += (text for program in programs if not isinstance(program, ClientDescription) for text in program.files.values())
    anchors = "|".join(re.escape(f"{anchor}/") for anchor in (folder, root))
    for text in map(expand, texts):
        for found in re.finditer(rf"(?:{anchors})[^\s:;,'\"$]*", text):
            # The path ends at a separator, or it has spaces, or a member's template completes it.
            yield from (Path(found[0]), Path(text[found.start() :]))
            if text.startswith("${", found.end()):
                yield Path(os.path.dirname(found[0]))  # noqa: PTH120  # Path would drop a final slash
    for program in (expand(program.command[0]) for program in programs if program.command and driver.local):
        if os.sep in program:  # any other program is on the PATH
            yield from (folder / program, Path(program).absolute())
    for name in environment.binaries.keys() & binaries_used_by(*programs):
        binary = environment.binaries[name]
        yield from (folder / expand(binary.path) / part for part in ("", *(binary.include or ())))
    with suppress(ChaosError):  # `list_images` has failed too
        yield from driver.find_sources(environment).mounts
