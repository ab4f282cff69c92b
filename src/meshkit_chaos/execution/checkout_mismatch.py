"""Detection of a run that is labelled with one commit, but deploys the binaries or files of another."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import chain
from pathlib import Path
from typing import Final

from meshkit_chaos.campaign.invocation_event_log import EDITED_SUFFIX
from meshkit_chaos.campaign.scenario_loop import Campaign
from meshkit_chaos.commit_builds.docker_contexts import is_excluded, list_copy_sources, matches_path
from meshkit_chaos.commit_builds.hidden_edits import list_hidden_edits
from meshkit_chaos.commit_builds.outside_inputs import NOT_READ, read_small_text
from meshkit_chaos.commit_builds.symbolic_links import real_location, with_link_targets
from meshkit_chaos.commit_builds.untracked_files import list_untracked, select_possible_source
from meshkit_chaos.commit_builds.version_stamps import has_only_stamps
from meshkit_chaos.environments.kinds.driver import ProjectSources, load_driver
from meshkit_chaos.environments.scenario_scripts import read_script_digests
from meshkit_chaos.environments.version_overrides import at_version
from meshkit_chaos.errors import CannotRun
from meshkit_chaos.execution.edited_settings import is_configuration
from meshkit_chaos.execution.native_builds import read_build_report
from meshkit_chaos.gate.commit_name_resolution import full_hash, tree_hash
from meshkit_chaos.gate.environment_versions import base_files_at
from meshkit_chaos.gate.system_inputs import list_named_paths, named_files_digest
from meshkit_chaos.git import git_output, run_git
from meshkit_chaos.logs import logger
from meshkit_chaos.native_binaries.directory_content import find_ignored_paths
from meshkit_chaos.plan.upgrade_steps import has_upgrade
from meshkit_chaos.scenario.binary_references import binaries_used_by, expand_variables
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.registry import is_deployed, is_virtual
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.text_formatting import format_list

_YAML: Final = (".yaml", ".yml")


def find_other_checkout(environment: EnvironmentDescription, commit: str, built: Path | None) -> str:
    """Return the commit that the system under test comes from, with a warning, if it is not ``commit``. Otherwise return ""."""
    if not (tree := tree_hash(commit, Path())):
        return ""
    head = full_hash("HEAD", Path())
    source = read_build_report(built).commit if built is not None else ""
    if tree_hash(source, Path()) in ("", tree):
        is_elsewhere = tree_hash(head, Path()) not in ("", tree)
        source = head if is_elsewhere and _uses_other_files(environment, head, tree) else ""
    if not source or (source == head and run_git(Path(), "diff", "--quiet", tree, "--").returncode == 0):
        return ""  # in the second case, the commit's files were restored by hand
    logger.warning(
        f"warning: this run is labelled commit={commit}, but uses binaries or files of commit {source[:12]}; "
        f"to test the labelled commit, {'check it out' if source == head else 'run `native build` in its checkout'} first"
    )
    return source


def find_checkouts_under_binaries(
    environment: EnvironmentDescription, scenarios: Sequence[Scenario], tree: str
) -> dict[str, str]:
    """Return, by scenario, the commit of another checkout whose source all members run instead of a tree's, with a warning."""
    found: dict[str, str] = {}
    for is_upgrade in sorted(set(map(has_upgrade, scenarios))):
        version = at_version(environment, "new") if is_upgrade else environment
        names = [one.id for one in scenarios if has_upgrade(one) == is_upgrade]
        for path in _shared_source_paths(version):
            if commit := _find_differing_checkout(path, tree):
                logger.warning(
                    f"warning: the gate will not credit a pass of {format_list(names)} to the labelled commit, because "
                    f"`binaries` names {_format_paths([path])}, which is in a checkout of commit {commit[:12]}"
                )
                found |= dict.fromkeys(names, commit)
                break
    return found


def find_old_commit(environment: EnvironmentDescription) -> str:
    """Return the commit of an upgrade's old version if its source is in another checkout of the project, or else "".

    The commit ends in ``EDITED_SUFFIX`` if that source has edits other than documentation and version stamps.
    """
    if not environment.upgrade or environment.upgrade.old.release:
        return ""
    found = ""
    for path in _shared_source_paths(at_version(environment, "old")):
        commit, name = _locate_in_other_checkout(path)
        if commit:
            root = Path(git_output(path if path.is_dir() else path.parent, "rev-parse", "--show-toplevel"))
            edited = git_output(root, "--no-optional-locks", "diff", "--name-only", "-z", commit, "--", f":(literal){name}")
            added = (str(file) for file in list_untracked(root) if file.is_relative_to(name))
            hidden = (file for file in list_hidden_edits(root) if Path(file).is_relative_to(name))
            files = (*edited.split("\0")[:-1], *select_possible_source(root, list(added), ()), *hidden)
            if any(not (NOT_READ.fullmatch(file) or has_only_stamps(root, file, commit)) for file in files):
                logger.warning(f"warning: the upgrade's old version, {_format_paths([path])}, has uncommitted changes")
                return commit + EDITED_SUFFIX
        found = found or commit
    return found


def _shared_source_paths(environment: EnvironmentDescription) -> list[Path]:
    """Return the source that every member uses. A single member or a client may run another version on purpose."""
    sources = {name: one for name, one in environment.binaries.items() if not one.build}
    shared = (one for name, one in sources.items() if all(name in binaries_used_by(member) for member in environment.members))
    return [(Path(environment.path).parent / expand_variables(environment, one.path)).resolve() for one in shared]


def _find_differing_checkout(path: Path, tree: str) -> str:
    """Return the commit of another checkout of this project that has a path, if the path differs in a tree."""
    commit, name = _locate_in_other_checkout(path)
    is_different = commit and run_git(_find_root(), "diff", "--quiet", commit, tree, "--", f":(literal){name}").returncode == 1
    return commit if is_different else ""


def _locate_in_other_checkout(path: Path) -> tuple[str, str]:
    """Return the commit of another checkout of this project that has a path, and the path's name there. Empty if none has."""
    folder = path if path.is_dir() else path.parent
    root = git_output(folder, "rev-parse", "--show-toplevel")
    if not root or Path(root).resolve() == _find_root() or not tree_hash(commit := full_hash("HEAD", folder), Path()):
        return "", ""
    return commit, os.path.relpath(path, Path(root).resolve())


def has_uncommitted_sources(environment: EnvironmentDescription, commit: str, *, with_binaries: bool = True) -> bool:
    """Return whether members may get files that ``commit`` does not have, and warn about them."""
    if not (tree := tree_hash(commit, Path())):
        return False
    sources = [path for path in _source_paths(environment) if with_binaries and not _find_differing_checkout(path, tree)]
    if edited := sorted({file for path in sources for file in _find_uncommitted_source(path, tree)}):
        logger.warning(
            f"warning: this run is labelled commit={commit}, but its `binaries` have uncommitted changes: "
            f"{_format_paths(edited)}"
        )
    if files := sorted(set(_find_uncommitted_container_files(environment, tree))):
        logger.warning(
            f"warning: this run is labelled commit={commit}, but its containers may get files that are edited, untracked or "
            f"ignored by git: {_format_paths(files)}; use a clean checkout"
        )
    return bool(edited or files)


def find_edited_sources(
    environment: EnvironmentDescription, commit: str, *, with_binaries: bool = True, with_settings: bool = False
) -> tuple[str, ...]:
    """Return the members' source files that were edited, added or deleted since ``commit``, except documentation and stamps.

    The test's own files are left out, because the gate has other rules for them. Without ``with_binaries``, so are the files
    that members only get as a copy. ``with_settings`` adds the Compose files, and the members' configuration files that lie
    among the test's own files.
    """
    if is_virtual(environment) or not (tree := tree_hash(commit, Path())):
        return ()
    folder, sources = Path(environment.path).parent.resolve(), _source_paths(environment)
    project = _find_project_sources(environment)
    copied = {file.resolve() for file in (*project.dockerfiles, *_find_uncommitted_image_sources(project, tree))}
    root = _find_root()
    in_place = _list_paths_read_in_place(environment, project, root, tree)  # their untracked files may be data or certificates
    has_own_folder = any(
        real_location(path) in folder.parents for path in (*sources, *project.contexts, *project.member_mounts)
    )

    settings = {*in_place, *with_link_targets(project.inputs)} if with_settings else set()

    def is_test_file(file: Path) -> bool:
        is_exempt = file.parent == folder and file not in sources and (has_own_folder or file.suffix in _YAML)
        return is_exempt and not (with_settings and is_configuration(file, environment, is_among_source=not has_own_folder))

    def is_source(name: str, *, also: Sequence[Path] = ()) -> bool:
        file = root / name
        used = (*(sources if with_binaries else ()), *also)
        return (file in copied or _overlaps(file, used)) and not is_test_file(file) and not NOT_READ.fullmatch(name)

    names = git_output(root, "--no-optional-locks", "diff", "--name-only", "--no-renames", "-z", tree, "--").split("\0")[:-1]
    tracked = (root / name for name in git_output(root, "ls-files", "-z").split("\0")[:-1] if is_source(name))
    readers = chain([Path(environment.path), *project.dockerfiles], tracked)
    new = list(map(str, list_untracked(root)))
    new_settings = _find_new_settings(environment, tree, root, new, mounts=project.member_mounts) if with_settings else ()
    used = (name for name in new if is_source(name, also=[root / name] * (name in new_settings)))
    untracked = select_possible_source(root, list(used), readers)
    edited = (name for name in (*names, *list_hidden_edits(root)) if root / name in settings or is_source(name, also=in_place))
    changed = sorted({*edited, *untracked})
    # A new `version.py` is more likely forgotten than generated, unlike `_version.py` or `VERSION`.
    new_code = {name for name in untracked if Path(name).suffix not in ("", ".txt", ".json") and Path(name).name[0] != "_"}
    return tuple(name for name in changed if name in new_code or not has_only_stamps(root, name, tree))


def _find_new_settings(
    environment: EnvironmentDescription, tree: str, root: Path, untracked: Sequence[str], *, mounts: Sequence[Path]
) -> set[str]:
    """Return the untracked files that members may read in place, as in a ``conf.d``.

    Data and certificates may lie there too, so a file counts only beside a tracked one with the same suffix.
    """
    tracked = map(Path, git_output(root, "ls-files", "-z").split("\0")[:-1] if untracked and is_deployed(environment) else ())
    siblings = {(file.parent, file.suffix) for file in tracked if file.suffix}
    if not (names := [name for name in untracked if (Path(name).parent, Path(name).suffix) in siblings]):
        return set()
    read = with_link_targets([*mounts, *(root / path for path in list_named_paths(environment, tree, untracked=names))])
    return {name for name in names if any(map((root / name).is_relative_to, read))}


def find_edited_tests(campaign: Campaign, tree: str) -> tuple[str, ...]:
    """Return a campaign's scenario file, environment files and scripts that differ from a tree."""
    path = os.path.relpath(campaign.environment.path or ".")
    scripts = (Path(path).parent / script for script in read_script_digests(campaign.scenarios, campaign.environment))
    files = (Path(campaign.file), *map(Path, (path, *base_files_at(path, tree))), *scripts)
    return tuple(dict.fromkeys(os.path.relpath(file) for file in files if file.is_file() and _is_edited(file, tree)))


def warn_about_edits(edited: tuple[str, ...]) -> tuple[str, ...]:
    """Warn if there are edited source files, and return them."""
    if edited:
        logger.warning(
            f"warning: the gate will not count a pass, because of {format_list(map(repr, edited))}; "
            "a failure blocks the commit at least until it has run from a clean checkout"
        )
    return edited


def _format_paths(paths: Iterable[Path]) -> str:
    return format_list(repr(os.path.relpath(path)) for path in paths)


def _find_uncommitted_source(path: Path, tree: str) -> list[Path]:
    """Return the edited and untracked files of a source file or directory. Git-ignored files are not part of a build."""
    if path.is_symlink() or not path.is_dir():
        return [path] if _is_edited(path, tree) else []
    edited = git_output(path, "diff", "--name-only", "--relative", "-z", tree, "--").split("\0")[:-1]
    return [path / file for file in (*map(Path, (*edited, *list_hidden_edits(path))), *list_untracked(path))]


def _uses_other_files(environment: EnvironmentDescription, head: str, tree: str) -> bool:
    """Return whether the members run or read files that differ between the checkout and a tree."""
    if named_files_digest(environment, head) != named_files_digest(environment, tree):
        return True
    return _has_changes(_list_deployed_paths(environment), tree)


def find_other_sources(environment: EnvironmentDescription, commit: str, tree: str) -> set[str]:
    """Return the files that the members run or read, and that differ between a commit and a tree. A build may read any file."""
    root = _find_root()
    changed = git_output(root, "diff", "--name-only", "--no-renames", "-z", commit, tree, "--").split("\0")[:-1]
    if any(one.build for one in environment.binaries.values()):
        return set(changed)
    named = (root / path for one in (commit, tree) for path in list_named_paths(environment, one))
    used = [*map(real_location, _list_deployed_paths(environment)), *with_link_targets(named)]
    return {name for name in changed if _overlaps(root / name, used)}


def list_files_read_in_place(environment: EnvironmentDescription, tree: str) -> list[str]:
    """Return the tracked files that members read from the checkout, except documentation and the test's own files."""
    root, folder = _find_root(), Path(environment.path).parent.resolve()
    used = _list_paths_read_in_place(environment, _find_project_sources(environment), root, tree)
    tracked = git_output(root, "ls-files", "-z", "--recurse-submodules").split("\0")[:-1] if used else ()

    def is_exempt(name: str) -> bool:
        file = root / name
        return file not in used and (bool(NOT_READ.fullmatch(name)) or (file.parent == folder and file.suffix in _YAML))

    return [name for name in tracked if _overlaps(root / name, used) and not is_exempt(name)]


def _list_paths_read_in_place(
    environment: EnvironmentDescription, project: ProjectSources, root: Path, tree: str
) -> list[Path]:
    named = (root / path for path in list_named_paths(environment, tree)) if is_deployed(environment) else ()
    return with_link_targets([*project.member_mounts, *named])


def _overlaps(file: Path, paths: Iterable[Path]) -> bool:
    """Return whether a file is in one of the paths. Git reports a change in a submodule under the submodule's path."""
    return any(file.is_relative_to(one) or one.is_relative_to(file) for one in paths)


def _find_root() -> Path:
    return Path(git_output(Path(), "rev-parse", "--show-toplevel")).resolve()


def _list_deployed_paths(environment: EnvironmentDescription) -> tuple[Path, ...]:
    project = _find_project_sources(environment)
    built = (*project.contexts, *project.dockerfiles) if project.built_members else ()
    return (*_source_paths(environment), *built, *with_link_targets(project.member_mounts))


def _find_project_sources(environment: EnvironmentDescription) -> ProjectSources:
    if is_deployed(environment):
        with suppress(CannotRun):  # the deployment reports it
            return load_driver(environment).find_sources(environment)
    return ProjectSources()


def _find_uncommitted_container_files(environment: EnvironmentDescription, tree: str) -> Iterator[Path]:
    """Yield the mounts and image sources that differ from a tree. Docker copies a file even if git ignores it."""
    project = _find_project_sources(environment)
    yield from (path for path in (*project.dockerfiles, *project.member_mounts) if _has_changes([path], tree))
    yield from filter(_has_hidden_edits, filter(Path.is_file, (*project.dockerfiles, *project.member_mounts)))
    for mount in filter(Path.is_dir, project.member_mounts):
        if git_output(mount, "ls-files"):  # otherwise it holds data
            yield from (mount / path for path in _list_uncommitted(mount, tree))
    yield from _find_uncommitted_image_sources(project, tree)


def _find_uncommitted_image_sources(project: ProjectSources, tree: str) -> Iterator[Path]:
    copied = {source for file in project.dockerfiles for source in list_copy_sources(read_small_text(file))} or {"."}
    for context in set(project.contexts) if project.built_members else ():
        ignore_rules = read_small_text(context / ".dockerignore")
        for path in _list_uncommitted(context, tree):
            if any(matches_path(source, path) for source in copied) and not is_excluded(path, ignore_rules):
                yield context / path


def _list_uncommitted(directory: Path, tree: str) -> list[Path]:
    """Return the edited, untracked and ignored paths in a directory, relative to it."""
    real = directory.resolve()
    return [path.relative_to(real) for path in (*_find_uncommitted_source(real, tree), *find_ignored_paths(real))]


def _source_paths(environment: EnvironmentDescription) -> list[Path]:
    """Return the files and directories under ``binaries`` that the system uses without a build, with their links' targets."""
    used, folder = binaries_used_by(*environment.members, *environment.dependencies), Path(environment.path).parent
    sources = (one for name, one in environment.binaries.items() if name in used and not one.build)
    return with_link_targets(folder / expand_variables(environment, one.path) for one in sources)


def _is_edited(file: Path, tree: str) -> bool:
    """Return whether a tracked file differs from a tree, even with `skip-worktree` or `assume-unchanged`."""
    return _has_changes([file], tree) or _has_hidden_edits(file)


def _has_changes(paths: Iterable[Path], tree: str) -> bool:
    """Return whether tracked files differ from a tree. Each path has its own query, because one may be outside the checkout."""
    return any(
        run_git(Path(), "diff", "--quiet", tree, "--", f":(literal){real_location(path)}").returncode == 1 for path in paths
    )


def _has_hidden_edits(file: Path) -> bool:
    return file.name in list_hidden_edits(file.parent)
