"""Checks that the members which run a release's build use none of the newer code, settings or packages."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from pathlib import Path

from meshkit_chaos.commit_builds.build_cache import BuildCache
from meshkit_chaos.commit_builds.commit_range import Commit
from meshkit_chaos.commit_builds.dependency_lists import DEPENDENCY_HINT, find_replaced_dependencies
from meshkit_chaos.commit_builds.outside_inputs import InputFinder, list_changes
from meshkit_chaos.commit_builds.python_imports import IMPORT_HINT, find_imports_outside_builds
from meshkit_chaos.commit_builds.replaced_files import find_replaced_files, find_replaced_image_recipes
from meshkit_chaos.environments.version_overrides import settings_of
from meshkit_chaos.errors import CannotRun
from meshkit_chaos.scenario.binary_references import binaries_used_by
from meshkit_chaos.text_formatting import format_list


def check_release_build(
    builds: BuildCache, tag: str, release: Commit, *, edited: Collection[str], has_same_builds: bool
) -> list[str]:
    """Return warnings about the changes that an upgrade from a release does not test.

    Raises CannotRun if its members would read newer files from the checkout, and so not be that release.
    """
    recipe = builds.recipe
    changed = list_changes(builds, release, recipe.commit)[0].union(edited)
    newer_tests = _find_newer_test_files(builds, release, changed)
    finder = InputFinder(builds, changed - newer_tests - {recipe.document}, [Path(recipe.document)], only_members=True)
    if files := sorted(finder.find_inputs(release, has_same_builds=False)):
        raise CannotRun(
            f"the members of {tag} may read {format_list(map(repr, files))} from your checkout, which has changed since",
            hint="copy the files into the image, or list them under `binaries` and use them only as ${binary.NAME}, also in "
            "start scripts; builds must write into the repository",
        )
    if modules := sorted(find_imports_outside_builds(builds, release, changed)):
        raise CannotRun(
            f"the members of {tag} would import {format_list(modules)} from your checkout or an installed copy",
            hint=IMPORT_HINT,
        )
    _require_own_dependencies(builds, tag, release, changed)
    if recipes := find_replaced_image_recipes(builds, release, recipe.commit):
        raise CannotRun(
            f"the image of {tag} would be built with newer files instead of its own {format_list(map(repr, recipes))}",
            hint=f"build or pull the image of {tag}, and name it in `upgrade.from.image`",
        )
    warnings = list(_describe_assumptions(builds, tag, release, changed))
    replaced = find_replaced_files(builds, release, recipe.commit, has_same_builds=has_same_builds)
    if names := format_list(repr(path) for path in sorted(replaced - newer_tests - {recipe.document})):
        warnings.append(f"{tag} is built and started with newer files, so changes to {names} are not tested")
    return warnings


def _find_newer_test_files(builds: BuildCache, release: Commit, changed: Collection[str]) -> set[str]:
    """Return the files in a folder such as ``chaos/`` that a release lacks. It can only run with the current ones."""
    folder, repository = Path(builds.recipe.folder), builds.repository
    if folder == repository.root or "chaos" not in folder.name:
        return set()
    inside = (path for path in changed if (repository.root / path).is_relative_to(folder))
    return {path for path in inside if not repository.has_source(Path(path), release)}


def _describe_assumptions(builds: BuildCache, tag: str, release: Commit, changed: set[str]) -> Iterator[str]:
    """Name the changed files that both versions take from the checkout, and the paths that are only inferred."""
    recipe, repository = builds.recipe, builds.repository
    shared = InputFinder(builds, changed, []).find_inputs(release, has_same_builds=False)
    shared |= {path for path in changed & {recipe.document} if repository.has_source(Path(path), release)}
    shared |= _find_borrowed_sources(builds, release)
    for path in (Path(one.path) for one in recipe.varied if not one.build):
        origin = repository.path_before_move(path, release, recipe.commit)
        if origin != path and not (recipe.document and repository.has_source(Path(recipe.document), release)):
            yield f"{tag} has no {str(path)!r}, so its build uses the earlier location, {str(origin)!r}"
    if shared:
        yield f"{tag} runs with the current {format_list(map(repr, sorted(shared)))}, whose changes are not tested"


def _find_borrowed_sources(builds: BuildCache, release: Commit) -> set[str]:
    """Return the paths of the members' binaries that a release lacks, and therefore takes from the checkout."""
    recipe, repository = builds.recipe, builds.repository
    used = binaries_used_by(*recipe.environment.members)
    paths = [Path(one.path) for one in recipe.varied if one.name in used and not one.build]
    untracked = (repository.relative_path(Path(one.path)) for one in recipe.fixed if one.name in used)
    missing = (
        one for one in paths if not repository.has_source(repository.path_before_move(one, release, recipe.commit), release)
    )
    return {str(path) for path in (*missing, *untracked) if path}


def _require_own_dependencies(builds: BuildCache, tag: str, release: Commit, changed: Collection[str]) -> None:
    """Raise CannotRun if a release needs other packages than the new version, and no build can supply them."""
    recipe = builds.recipe
    lists = find_replaced_dependencies(builds.repository.root, release, recipe.commit, changed)
    is_source = (
        all(binary.native == "any" and not binary.build for binary in recipe.varied) and not builds.known[release.id].images
    )
    old = settings_of(recipe.environment, "old")
    if lists and is_source and not (old.vars or old.binaries):  # those may select another Python
        raise CannotRun(
            f"{tag} needs other packages ({format_list(map(repr, sorted(lists)))}), but would use the installed ones",
            hint=f"{DEPENDENCY_HINT}, or select another interpreter with `vars` under `upgrade.from`",
        )
