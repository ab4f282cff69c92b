"""Finds the changes between two commits that can affect the members, but that running their builds does not test.

Only the builds differ between the runs of ``bisect`` and ``compare``. Every other file comes from one commit, so a change to it
has no effect on the runs, and neither command may then report that the commits behave the same without naming the file.
"""

from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from msgspec import structs

from meshkit_chaos.base.errors import DocumentError
from meshkit_chaos.base.escaping import one_line
from meshkit_chaos.base.formatting import format_list
from meshkit_chaos.bisect.commit_runner import CommitRunner
from meshkit_chaos.environments.templates import with_variables
from meshkit_chaos.environments.tested_files.declarations import hash_settings
from meshkit_chaos.run.builds.commit_range import Commit
from meshkit_chaos.run.builds.unvaried_changes import (
    find_unvaried_changes,
    has_other_output,
    read_files_of_commit,
    system_programs,
)
from meshkit_chaos.scenario.environment.binaries import binaries_used_by, expand_variables
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.input_files import load_environment_if_valid, named_environment_file, read_document
from meshkit_chaos.scenario.project.settings import PROJECT_FILE


class UntestedChanges(NamedTuple):
    """Sentences about the changes that the builds of two commits leave untested."""

    certain: list[str]
    """The system is declared to use these changes, which rules out an all-clear."""
    possible: list[str]
    """These changes matter only if the system reads files that nothing declares."""


def describe_untested_changes(runner: CommitRunner, old: Commit, new: Commit) -> UntestedChanges:
    """Describe the changes that the builds of two commits leave untested. Both must have been built."""
    builds, recipe = runner.builds, runner.builds.recipe
    before, after = builds.known[old.id], builds.known[new.id]
    changed, documents = set(builds.repository.differing_paths(old, new)), set(map(str, runner.documents))
    first, added_with_test = _find_start_of_test(runner, old, new)
    declared = read_files_of_commit(builds, runner.scenarios.scenarios, str(runner.options.file)).declared
    is_rebuilt = has_other_output(builds, old, after.digests, after.images)
    unvaried = find_unvaried_changes(builds, declared, old, changed - documents, is_rebuilt=is_rebuilt)
    shared, used = unvaried.shared - added_with_test, binaries_used_by(*runner.environment.all_programs)
    certain = []
    if shared:
        certain.append(
            f"Changes to {format_list(map(one_line, sorted(shared)))} are not compared, because all runs use one version of "
            "these files. List their directory under `binaries` and use it only as ${binary.NAME}, or use `meshkit-chaos run` "
            "on each commit."
        )
    if (changed - added_with_test) & documents and _has_other_launch_settings(runner, old, first, new):
        certain.append(
            f"Changes to how {recipe.document} starts the members are not compared, because all runs use one version of that "
            "file. To test them, use `meshkit-chaos run` on each commit."
        )
    if unused := [name for name, digest in after.digests.items() if name not in used and digest != before.digests[name]]:
        certain.append(f"Changes to the binary {format_list(unused)} are not compared, because no command uses it.")
    if not (names := format_list(map(one_line, sorted((unvaried.other | unvaried.shared) - shared)))):
        return UntestedChanges(certain, [])
    if is_rebuilt:
        return UntestedChanges(certain, [f"Changes to {names} were varied only as far as they affect the build."])
    advice = f"If the system uses these files, list them under `binaries`, or under `inputs` in {PROJECT_FILE}."
    return UntestedChanges(certain, [f"Changes to {names} were not varied, because they are in no build. {advice}"])


def _find_start_of_test(runner: CommitRunner, old: Commit, new: Commit) -> tuple[Commit, set[str]]:
    """Return the first commit of the range that has the environment file, and the unchanged files that came with it."""
    repository, document = runner.builds.repository, runner.builds.recipe.document
    if not document or repository.tracked_path(repository.root / document, old):
        return old, set()
    first = next(iter(repository.commits_touching(old, new, [Path(document)])), new)
    earlier = repository.differing_paths(old, repository.commit(first.parents[0])) if first.parents else []
    return first, set(repository.differing_paths(old, first, only="A")) - {*earlier, *repository.differing_paths(first, new)}


def _has_other_launch_settings(runner: CommitRunner, old: Commit, first: Commit, new: Commit) -> bool:
    """Return whether ``new`` starts the members differently. If ``old`` has no environment file, that of ``first`` counts."""
    repository, recipe = runner.builds.repository, runner.builds.recipe
    own, after = _load_environment(runner, old), _load_environment(runner, new)
    before = own or _load_environment(runner, first)
    if before is None or after is None:
        return before is not after
    # Without its own version of that file, a commit is built from the newest paths.
    has_own_paths = own is not None and own.path.endswith(f"/{recipe.document}")
    assumed = {binary.name for binary in recipe.varied if not has_own_paths and repository.has_source(Path(binary.path), old)}
    return _launch_settings(runner, before, assumed) != _launch_settings(runner, after, assumed)


def _load_environment(runner: CommitRunner, commit: Commit) -> EnvironmentDescription | None:
    with runner.builds.worktrees.checked_out(commit, purpose="build") as root:
        scenarios, named = runner.builds.repository.tracked_path(runner.options.file, commit), None
        if scenarios and not runner.options.environment:  # that commit's scenario file may name another environment
            with suppress(DocumentError):
                named = named_environment_file(root / scenarios, read_document(root / scenarios))
        return load_environment_if_valid(named or root / runner.builds.recipe.document)


def _launch_settings(runner: CommitRunner, found: EnvironmentDescription, assumed_paths: set[str]) -> object:
    """Return a value that is equal for environment files that start the same programs in the same way."""
    found = with_variables(found, {name: text for name, text in runner.options.variables.items() if name in found.vars})
    varied = {(binary.name, bool(binary.build)) for binary in runner.builds.recipe.varied if binary.name not in assumed_paths}
    programs = [word for member in system_programs(found) for word in member.command[:1]]
    programs += [
        binary.path + binary.digest for binary in found.binaries.values() if (binary.name, bool(binary.build)) not in varied
    ]
    joining = found.membership.env if found.membership else None
    settings = hash_settings(structs.replace(found, binaries={}))  # each commit is built with its own `binaries`
    return settings, [expand_variables(found, word) for word in programs], found.settings, joining
