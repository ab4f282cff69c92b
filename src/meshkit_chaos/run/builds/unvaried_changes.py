"""Finds the changes that running an older commit's build does not test, because all other files come from a newer commit.

``bisect``, ``compare`` and upgrades from the last release share these rules. Only declarations count: nothing is inferred from
the content of a script or a program.
"""

import os
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from msgspec import structs

from meshkit_chaos.environments.tested_files.checkout import Checkout
from meshkit_chaos.environments.tested_files.declarations import Declarations, matches
from meshkit_chaos.environments.tested_files.recording import FilesOfCommit
from meshkit_chaos.run.builds.cache import BuildCache
from meshkit_chaos.run.builds.commit_range import Commit
from meshkit_chaos.scenario.environment.binaries import binaries_used_by, expand_variables, launch_texts
from meshkit_chaos.scenario.environment.model import EnvironmentDescription, ProgramDescription
from meshkit_chaos.scenario.model import Scenario

_DIRECTORY: Final = "${environment.dir}"
_PATH_IN_DIRECTORY: Final = re.compile(re.escape(_DIRECTORY) + r"""([^\s,:;'"()]*)""")


@dataclass(frozen=True)
class UnvariedChanges:
    """The system's changed files that no entry of ``binaries`` supplies. Paths start at the repository's root."""

    shared: frozenset[str]
    """The files that the system reads from outside its build, according to a declaration."""
    other: frozenset[str]
    """The files that may go into a build, be read from the checkout, or not be used at all."""


def read_files_of_commit(builds: BuildCache, scenarios: Sequence[Scenario] = (), file: str = "") -> FilesOfCommit:
    """Return the system and the test of the commit that supplies all files outside the builds."""
    recipe = builds.recipe
    in_checkout = structs.replace(recipe.environment, path=str(Path(recipe.folder, Path(recipe.environment.path).name)))
    return FilesOfCommit(Checkout(builds.repository.root), recipe.commit.id, in_checkout, scenarios, file)


def has_other_output(builds: BuildCache, old: Commit, digests: Mapping[str, str], images: Mapping[str, str]) -> bool:
    """Return whether the build commands or Dockerfiles produce something else for ``old`` than these binaries and images."""
    build = builds.known[old.id]
    built = (binary.name for binary in builds.recipe.varied if binary.build and binary.name in digests)
    return build.images != images or any(build.digests[name] != digests[name] for name in built)


def find_unvaried_changes(
    builds: BuildCache,
    declared: Declarations,
    old: Commit,
    changed: Collection[str],
    *,
    is_rebuilt: bool,
    only_members: bool = False,
) -> UnvariedChanges:
    """Classify the paths that have changed since ``old``, which must have been built.

    ``is_rebuilt`` is the result of ``has_other_output``. The project's ``inputs`` may then have gone into the build.
    """
    recipe, repository, borrowed = builds.recipe, builds.repository, builds.known[old.id].borrowed
    programs = recipe.environment.members if only_members else system_programs(recipe.environment)
    named = tuple(_list_named_paths(builds, programs, recipe.sources.member_mounts if only_members else recipe.sources.inputs))
    declared = structs.replace(declared, sources=(*declared.sources, *named))
    system = set(filter(declared.is_system, changed))

    sources = [Path(binary.path) for binary in recipe.varied if not binary.build]
    sources += [repository.path_before_move(path, old, recipe.commit) for path in sources]
    outside = {path for path in system if path in borrowed or not any(map(Path(path).is_relative_to, sources))}

    # A named path may also lie inside a changed submodule.
    shared = {path for path in system if matches(path, named) or any(name.startswith(f"{path}/") for name in named)}
    if _uses_output_of_checkout(builds, programs, named):
        shared |= outside
    elif not is_rebuilt:
        shared |= {path for path in outside if path in borrowed or matches(path, declared.inputs)}
    return UnvariedChanges(shared=frozenset(shared), other=frozenset(outside - shared))


def system_programs(environment: EnvironmentDescription) -> tuple[ProgramDescription, ...]:
    """Return all programs except long-running clients, which belong to the test."""
    return (*environment.members, *environment.dependencies, *(client for client in environment.clients if client.once))


def _list_named_paths(builds: BuildCache, programs: Sequence[ProgramDescription], mounts: Sequence[Path]) -> Iterator[str]:
    """Yield the mounts, and the paths that programs get from ``${environment.dir}``. A ``*`` stands for another template."""
    recipe, paths = builds.recipe, list(mounts)
    texts = [text for program in programs for text in launch_texts(program)]
    texts += [joined.item for joined in recipe.environment.joined.values()]
    for text in (expand_variables(recipe.environment, text) for text in texts):
        endings = _PATH_IN_DIRECTORY.findall(text)
        endings += [text.removeprefix(_DIRECTORY)] if text.startswith(_DIRECTORY) else []  # a whole argument may have spaces
        paths += [Path(recipe.folder + re.sub(r"\$\{[^}]*\}", "*", ending)) for ending in endings]
    for path in (*paths, *map(Path, map(os.path.realpath, paths))):
        if (inside := recipe.to_repository_path(path, builds.repository)) is not None:
            yield str(inside)


def _uses_output_of_checkout(builds: BuildCache, programs: Sequence[ProgramDescription], named: Sequence[str]) -> bool:
    """Return whether programs use build output that all commits share: in the checkout, or outside the repository."""
    recipe, used = builds.recipe, binaries_used_by(*programs)
    outputs = [binary.path for binary in recipe.varied if binary.build]
    folders = (Path(recipe.folder, binary.folder) for binary in recipe.fixed if binary.build and binary.name in used)
    return any(map(builds.repository.relative_path, folders)) or any(matches(path, outputs) for path in named)
