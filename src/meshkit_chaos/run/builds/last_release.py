"""Finds and builds the release from which an upgrade starts."""

import hashlib
import os
from collections.abc import Iterable, Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import Final

import platformdirs
from msgspec import structs

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import CannotRun, ChaosError, UsageError
from meshkit_chaos.base.formatting import format_list
from meshkit_chaos.base.git import git_output
from meshkit_chaos.base.logs import logger
from meshkit_chaos.environments.binaries.directories import hash_content, list_build
from meshkit_chaos.environments.binaries.verification import digest_of
from meshkit_chaos.environments.binaries.version_overrides import at_version, settings_of
from meshkit_chaos.environments.kinds.driver import load_driver
from meshkit_chaos.environments.templates import environment_values, render
from meshkit_chaos.environments.tested_files.declarations import hash_settings, matches
from meshkit_chaos.environments.tested_files.recording import FilesOfCommit
from meshkit_chaos.run.builds.cache import BuildCache, derive_recipe
from meshkit_chaos.run.builds.commit_range import Commit
from meshkit_chaos.run.builds.repository import SourceRepository
from meshkit_chaos.run.builds.unvaried_changes import find_unvaried_changes, has_other_output, read_files_of_commit
from meshkit_chaos.run.builds.worktrees import open_worktrees
from meshkit_chaos.run.targets.lease import retry_while_busy
from meshkit_chaos.scenario.environment.binaries import binaries_used_by
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment.settings import UpgradeSettings
from meshkit_chaos.scenario.project.release_tags import describe_other_candidates, list_releases, read_trees
from meshkit_chaos.scenario.project.settings import PROJECT_FILE
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.tested_files import FileList, differing_paths

_MAX_RELEASES: Final = 10
_CACHE_WAIT: Final = Duration(3600 * 10**9)


def with_last_release(description: EnvironmentDescription) -> EnvironmentDescription:
    """Return the environment with the release before the checkout's build as its old version. Raises CannotRun."""
    try:
        repository = SourceRepository.discover(Path(description.path).parent)
        head = repository.commit("HEAD")
    except UsageError as error:
        hint = "commit the project and tag a release, or name a build or an image in `upgrade.from`"
        raise CannotRun(f"the last release cannot be found: {error.message}", hint=hint) from error
    pattern = settings_of(description, "old").release
    releases = list_releases(repository.root, pattern, head=head.id)
    warnings = tuple(describe_other_candidates(repository.root, pattern, releases, head=head.id))
    for warning in warnings:
        logger.warning(f"warning: {warning}")
    chosen = _choose_for_checkout(description, repository, head, newest=releases[0])
    old = settings_of(chosen, "old")
    tried = releases[: releases.index(old.release) + 1]
    return _with_old_version(chosen, release_trees=read_trees(repository.root, tried), warnings=warnings + old.warnings)


def _choose_for_checkout(
    description: EnvironmentDescription, repository: SourceRepository, head: Commit, *, newest: str
) -> EnvironmentDescription:
    """Choose and build the first release that differs from the checkout. ``newest`` is the first candidate."""
    has_image = bool(settings_of(description, "old").image)
    tags = _earlier_releases(description, repository, head, edited=not has_image and bool(repository.uncommitted_paths()))
    if has_image:
        return _with_old_version(description, release=tags[0])
    cache = (
        platformdirs.user_cache_path("meshkit-chaos")
        / "releases"
        / hashlib.sha256(os.fsencode(repository.root)).hexdigest()[:16]
    )

    def build() -> EnvironmentDescription:
        recipe = derive_recipe(description, repository, folder=Path(description.path).parent, commit=head)
        with open_worktrees(cache, repository) as worktrees:
            builds = BuildCache(cache, recipe, worktrees=worktrees, clock=SystemClock(), report=logger.info)
            if newest not in tags:
                _reject_untracked_files(read_files_of_commit(builds), newest)
                logger.info(f"skipping the release {newest}, which is the version that you have checked out")
            new = at_version(description, "new")
            images = load_driver(new).build_images(new, str) if recipe.builds_images(repository) else {}
            return _with_first_different(description, tags, builds, _hash_binaries(new), images, is_checkout=True)

    try:
        return retry_while_busy(build, _CACHE_WAIT)
    except ChaosError as error:
        hint = error.hint.partition("; if the source is in another")[0]  # `run` has no --source
        raise CannotRun(f"the last release cannot be prepared: {error.message}", hint=hint) from error


def with_release_before(description: EnvironmentDescription, *, commit: Commit, builds: BuildCache) -> EnvironmentDescription:
    """Return the environment with the release before a commit's build as its old version. Raises CannotRun."""
    tags, own = _earlier_releases(description, builds.repository, commit, edited=False), builds.get_or_build(commit)
    if settings_of(description, "old").image:
        return _with_old_version(description, release=tags[0])
    return _with_first_different(description, tags, builds, own.digests, own.images)


def with_release_of(
    description: EnvironmentDescription, *, failing: Commit, commit: Commit, builds: BuildCache
) -> EnvironmentDescription:
    """Return the environment in which ``commit`` tests the upgrade that fails for ``failing``. Raises CannotRun.

    A commit that does not follow that upgrade's release upgrades from itself. Its own last release would test another upgrade,
    which may fail for another reason.
    """
    chosen = with_release_before(description, commit=failing, builds=builds)
    old = settings_of(chosen, "old")
    release = builds.repository.commit(f"refs/tags/{old.release}")
    is_later = commit != release and not git_output(builds.repository.root, "rev-list", "-1", f"{commit.id}..{release.id}")
    if is_later and (old.image or builds.get_or_build(commit).identity != builds.get_or_build(release).identity):
        return chosen
    logger.info(f"{commit.short} upgrades from itself instead, because it is not a later version than {old.release}")
    new = settings_of(description, "new")
    return structs.replace(description, upgrade=UpgradeSettings(old=structs.replace(new, is_same_build=True), new=new))


def _earlier_releases(
    description: EnvironmentDescription, repository: SourceRepository, head: Commit, *, edited: bool
) -> list[str]:
    """Return the releases with other source than ``head``. A rebuild of the same source may have another digest by chance."""
    tags = list_releases(repository.root, settings_of(description, "old").release, head=head.id)[:_MAX_RELEASES]
    own, trees = git_output(repository.root, "rev-parse", f"{head.id}^{{tree}}"), read_trees(repository.root, tags)
    if earlier := [tag for tag, tree in zip(tags, trees, strict=True) if edited or tree != own]:
        return earlier
    raise _no_other_release(tags)


def _with_first_different(
    description: EnvironmentDescription,
    tags: list[str],
    builds: BuildCache,
    digests: Mapping[str, str],
    images: Mapping[str, str],
    *,
    is_checkout: bool = False,
) -> EnvironmentDescription:
    """Choose the first release in which the members have other binaries or images than the new version."""
    used, files = binaries_used_by(*description.members), read_files_of_commit(builds)
    edits = files.checkout.list_edits(files.commit) if is_checkout else {}
    edited = [path for path in edits if not matches(path, files.declared.stamps)]
    warnings: list[str] = []
    for tag in tags:
        commit = builds.repository.commit(f"refs/tags/{tag}")
        if is_checkout and _is_release(files, commit, edits):
            _reject_untracked_files(files, tag)
            logger.info(f"skipping the release {tag}, which has the same system files as your checkout")
            continue
        build = builds.require_build(commit)
        changed = {*builds.repository.differing_paths(commit, builds.recipe.commit), *edited}
        is_rebuilt = has_other_output(builds, commit, digests, images)
        warnings += _check_unvaried_changes(builds, files, tag, commit, changed, is_rebuilt=is_rebuilt)
        if build.images == images and all(digests[name] == digest for name, digest in build.digests.items() if name in used):
            logger.info(f"skipping the release {tag}, which has the same digest as the new version")
            continue
        if is_checkout:  # the results of `bisect` and `compare` name the release once, and not for each run
            target = f"; the checkout has uncommitted changes in {_quote(edited)}" if edited else ""
            logger.info(f"upgrading from the release {tag}{target}")
            warnings += map(_warn, _describe_possible_stamps(files, tag, commit, edits))
        cached = builds.with_binaries_of(description, commit).binaries
        binaries = {name: cached[name].path for name in build.digests} | settings_of(description, "old").binaries
        return _with_old_version(
            description, release=tag, binaries=binaries, service_images=build.images, warnings=tuple(warnings)
        )
    raise _no_other_release(tags)


def _is_release(files: FilesOfCommit, release: Commit, edits: FileList) -> bool:
    """Return whether the checkout has a release's system. A rebuild of the same files may have another digest by chance."""
    own = files.checkout.load_environment(release.id, files.environment_file)
    has_same_settings = own is None or hash_settings(own) == files.read_settings()
    return has_same_settings and files.system_of(release.id) == files.system_of(files.commit, edits)


def _describe_possible_stamps(files: FilesOfCommit, tag: str, release: Commit, edits: FileList) -> Iterator[str]:
    """Yield a warning if only uncommitted changes make the checkout a new version, because a job may have written them."""
    if files.system_of(release.id) == files.committed:
        edited = differing_paths(files.committed, files.system_of(files.commit, edits)) or [files.environment_file]
        yield (
            f"your checkout differs from {tag} only in {_quote(edited)}; if a job writes version stamps there, list the files "
            f"under `stamps` in {PROJECT_FILE}, because {tag} is otherwise upgraded to itself"
        )


def _reject_untracked_files(files: FilesOfCommit, tag: str) -> None:
    """Raise CannotRun if untracked files may make the checkout a new version. Either guess could test the wrong upgrade."""
    tracked = files.system_of(files.commit, files.checkout.list_edits(files.commit))
    if new := differing_paths(tracked, files.system_of(files.commit, files.find_edits())):
        raise CannotRun(
            f"your checkout differs from {tag} only in untracked files: {_quote(new)}",
            hint=f"`git add` them to upgrade from {tag}; to upgrade to {tag}, list them in .gitignore, or under `stamps` in "
            f"{PROJECT_FILE}",
        )


def _check_unvaried_changes(
    builds: BuildCache, files: FilesOfCommit, tag: str, release: Commit, changed: set[str], *, is_rebuilt: bool
) -> list[str]:
    """Log and return notes on the changes that an upgrade from a release does not test.

    Raises CannotRun if the members would read a newer version of one of the release's files, and so not be that release.
    """
    repository, recipe = builds.repository, builds.recipe
    find = partial(find_unvaried_changes, builds, files.declared, release, changed, is_rebuilt=is_rebuilt)
    own_files = set(files.checkout.list_commit(release.id))
    if replaced := find(only_members=True).shared & own_files:
        raise CannotRun(
            f"the members of {tag} would read {_quote(replaced)} from your checkout, which has changed since",
            hint="copy the files into the image, or list them under `binaries` and use them only as ${binary.NAME}; builds "
            "must write into the repository",
        )
    unvaried, notes = find(), []
    current = {*unvaried.shared, *unvaried.other.intersection(builds.known[release.id].borrowed)}
    current |= {recipe.document} & changed & own_files
    if current:
        notes.append(_warn(f"{tag} runs with the current {_quote(current)}, whose changes are not tested"))
    for path in (Path(binary.path) for binary in recipe.varied if not binary.build and recipe.document not in own_files):
        if (origin := repository.path_before_move(path, release, recipe.commit)) != path:
            notes.append(_warn(f"{tag} has no {str(path)!r}, so its build uses the earlier location, {str(origin)!r}"))
    if (other := unvaried.other - current) and is_rebuilt:  # the usual case for compiled code, which deserves no warning
        notes.append(f"changes to {_quote(other)} since {tag} are tested only as far as they affect the build")
        logger.info(notes[-1])
    elif other:
        notes.append(_warn(f"changes to {_quote(other)} since {tag} are not tested, because they are in no build"))
    return notes


def _warn(warning: str) -> str:
    logger.warning(f"warning: {warning}")
    return warning


def _quote(paths: Iterable[str]) -> str:
    return format_list(map(repr, sorted(paths)))


def _no_other_release(tags: list[str]) -> CannotRun:
    return CannotRun(
        f"there is no release to upgrade from: the new version is the same as {', '.join(tags)}",
        hint="change the code first and `git add` new files, or name another version in `upgrade.from`",
    )


def _hash_binaries(description: EnvironmentDescription) -> dict[str, str]:
    digests, values = {}, environment_values(description, {})
    for name in binaries_used_by(*description.members):
        binary = description.binaries[name]
        path = Path(description.path).parent / render(binary.path, values)
        if not path.exists():
            hint = f"build it with `meshkit-chaos native build --env {description.path} --allow-commands`"
            raise CannotRun(f"the new version's binary {name} is missing at {path}", hint=hint)
        digests[name] = (
            hash_content(list_build(path, is_source=not binary.build, include=binary.include or ()))
            if path.is_dir()
            else digest_of(path)
        )
    return digests


def _with_old_version(description: EnvironmentDescription, **fields: object) -> EnvironmentDescription:
    assert description.upgrade
    old = structs.replace(description.upgrade.old, **fields)
    return structs.replace(description, upgrade=structs.replace(description.upgrade, old=old))
