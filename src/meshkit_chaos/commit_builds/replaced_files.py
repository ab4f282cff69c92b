"""Finds the files that an old commit was built or started with in its time, and that newer files now replace.

``compare``, ``bisect`` and upgrades from the last release share this check, because they build old commits in the same way.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final

from meshkit_chaos.commit_builds.build_cache import BuildCache
from meshkit_chaos.commit_builds.commit_range import Commit
from meshkit_chaos.commit_builds.outside_inputs import NOT_READ, list_changes, system_programs
from meshkit_chaos.git import git_output
from meshkit_chaos.scenario.binary_references import binaries_used_by

_DOCKERFILE: Final = re.compile(r"(?i)(docker|container)file[^/]*$")
_COMPOSE_FILE: Final = re.compile(r"compose[^/]*\.ya?ml$")
_BUILD_OR_SETTINGS: Final = re.compile(
    r"(?i)(.*/)?(.*(make|docker|container|just)file.*|(build|pack|setup)[^/]*|.*\.(sh|bash|mk|ya?ml|toml|conf|ini|env))"
)


def find_replaced_files(builds: BuildCache, old: Commit, new: Commit, *, has_same_builds: bool) -> set[str]:
    """Return the files whose changes since ``old`` may be untested for that reason. ``old`` must have been built."""
    changed, first = list_changes(builds, old, new)
    borrowed = builds.known[old.id].borrowed
    found = {path for path in borrowed if builds.repository.was_edited(path, old, new)}
    if has_same_builds:
        found |= changed.intersection(borrowed)
    if borrowed or first != old or not builds.recipe.document:
        found |= _find_superseded_files(builds, old, new, has_same_builds=has_same_builds)
    found.update(
        _find_borrowed_output(builds, old), _find_predecessors(builds, changed), find_replaced_image_recipes(builds, old, new)
    )
    return {path for path in found if not NOT_READ.fullmatch(path)}


def find_replaced_image_recipes(builds: BuildCache, old: Commit, new: Commit) -> list[str]:
    """Return the Dockerfiles of ``old``, and its Compose files with build arguments, that its image was built without."""
    repository, recipe, build = builds.repository, builds.recipe, builds.known[old.id]
    if not build.images:
        return []
    used = (recipe.to_repository_path(one, repository) for one in (*recipe.sources.dockerfiles, *recipe.sources.inputs))
    newer = [path for path in used if path and not repository.has_source(path, old)]
    lost = repository.lost_paths(old, new, only="D")
    replaced = [path for path in lost if _DOCKERFILE.search(path) and any(_DOCKERFILE.search(str(one)) for one in newer)]
    if any(one.suffix in {".yaml", ".yml"} for one in newer):
        for path in filter(_COMPOSE_FILE.search, repository.lost_paths(old, new, only="DM")):
            is_read = any(recipe.to_repository_path(one, repository) == Path(path) for one in recipe.sources.inputs)
            text = git_output(repository.root, "cat-file", "blob", f"{old.id}:{path}")
            replaced += [path] if not is_read and re.search(r"\b(args|target):", text) else []
    return replaced


def _find_borrowed_output(builds: BuildCache, commit: Commit) -> set[str]:
    """Return the newer scripts that ended up in a commit's build, and that members may therefore run."""
    recipe, built = builds.recipe, builds.with_binaries_of(builds.recipe.environment, commit).binaries
    names = {file.name for binary in recipe.varied for file in Path(built[binary.name].path).rglob("*")}
    tests = Path(recipe.folder) if Path(recipe.folder) != builds.repository.root else None
    borrowed = (path for path in builds.known[commit.id].borrowed if Path(path).name in names)
    return {path for path in borrowed if not (tests and (builds.repository.root / path).is_relative_to(tests))}


def _find_predecessors(builds: BuildCache, changed: set[str]) -> set[str]:
    """Return the changed files that may be earlier versions of a binary which only the checkout has."""
    repository, recipe = builds.repository, builds.recipe
    used = binaries_used_by(*system_programs(recipe.environment))
    newer = [Path(one.path) for one in recipe.fixed if one.name in used and repository.relative_path(Path(one.path))]
    names = {file.name for path in newer for file in (path, *path.rglob("*"))}
    outside = (path for path in map(Path, changed) if not any(path.is_relative_to(one.path) for one in recipe.varied))
    return {str(path) for path in outside if newer and (path.name in names or not (repository.root / path).exists())}


def _find_superseded_files(builds: BuildCache, old: Commit, new: Commit, *, has_same_builds: bool) -> set[str]:
    """Return the changed files that may have built or configured a commit which now uses those of a newer commit."""
    repository, recipe = builds.repository, builds.recipe
    added = {Path(path).name for path in (*repository.differing_paths(old, new, only="A"), *builds.known[old.id].borrowed)}
    sources = [binary.path for binary in recipe.varied if not binary.build]
    moved = [one for path in map(Path, sources) if (one := repository.path_before_move(path, old, new)).parts and one != path]
    sources += map(str, moved)
    replaced = repository.lost_paths(old, new, only="D")
    kept = {path for path in replaced if any(map(Path(path).is_relative_to, sources))}
    kept |= {path for path in replaced if any(repository.has_source(Path(one, path), new) for one in sources)}
    found = {path for path in replaced if Path(path).name in added} - kept
    # If the builds are equal, an edited script cannot have been used.
    outside_moved = (path for path in replaced if not any(map(Path(path).is_relative_to, moved)))
    candidates = repository.lost_paths(old, new, only="DM") if has_same_builds else outside_moved
    return found.union(filter(_BUILD_OR_SETTINGS.fullmatch, candidates))
