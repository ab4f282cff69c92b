"""Finds the changes between two commits that can affect the members, but that running their builds does not test.

Only the builds differ between the runs of ``bisect`` and ``compare``. Every other file comes from one commit, so a change to it
has no effect on the runs, and neither command may then report that the commits behave the same.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from meshkit_chaos.bisect.single_commit_runner import CommitRunner
from meshkit_chaos.commit_builds.commit_range import Commit
from meshkit_chaos.commit_builds.dependency_lists import DEPENDENCY_HINT, find_replaced_dependencies
from meshkit_chaos.commit_builds.outside_inputs import (
    NOT_READ,
    InputFinder,
    list_changes,
    system_programs,
)
from meshkit_chaos.commit_builds.python_imports import IMPORT_HINT, find_imports_outside_builds
from meshkit_chaos.commit_builds.replaced_files import find_replaced_files
from meshkit_chaos.environments.shared_template_variables import with_variables
from meshkit_chaos.errors import DocumentError
from meshkit_chaos.input_files import load_environment_if_valid, named_environment_file, read_document
from meshkit_chaos.report.text_escaping import one_line
from meshkit_chaos.scenario.binary_references import binaries_used_by, expand_variables
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.tested_files.declarations import hash_settings
from meshkit_chaos.text_formatting import format_list


def describe_untested_changes(runner: CommitRunner, old: Commit, new: Commit) -> list[str]:
    """Return a sentence for each kind of change that the builds of two commits leave untested. Both must have been built."""
    recipe = runner.builds.recipe
    before, after = runner.builds.known[old.id], runner.builds.known[new.id]
    changed, first = list_changes(runner.builds, old, new)
    documents = changed.intersection(map(str, runner.documents))
    finder = InputFinder(runner.builds, changed - documents, runner.documents)
    files = finder.find_inputs(new, has_same_builds=before.identity == after.identity)
    used = binaries_used_by(*runner.environment.all_programs)
    sentences = []
    if files:
        sentences.append(
            f"Changes to {format_list(map(one_line, sorted(files)))} are not compared, because the members may read these "
            "files from outside a build. List their directory under `binaries` and use it only as ${binary.NAME}, or use "
            "`meshkit-chaos run` on each commit."
        )
    if documents and _has_other_launch_settings(runner, old, first, new):
        sentences.append(
            f"Changes to how {recipe.document} starts the members are not compared, because all runs use one version of that "
            "file. To test them, use `meshkit-chaos run` on each commit."
        )
    if unused := [name for name, digest in after.digests.items() if name not in used and digest != before.digests[name]]:
        sentences.append(f"Changes to the binary {format_list(unused)} are not compared, because no command uses it.")
    if modules := {name for commit in (old, new) for name in find_imports_outside_builds(runner.builds, commit, changed)}:
        sentences.append(
            f"Changes to the module {format_list(sorted(modules))} are not compared, because Python imports it from your "
            f"checkout or an installed copy. To test them, {IMPORT_HINT}."
        )
    is_built = any(binary.build for binary in recipe.varied) and before.identity != after.identity
    root, others = runner.builds.repository.root, changed - files
    lists = sorted(find_replaced_dependencies(root, old, new, others) | find_replaced_dependencies(root, new, old, others))
    if lists and not is_built and not after.images and any(binary.native == "any" for binary in recipe.varied):
        sentences.append(
            f"Changes to {format_list(map(one_line, lists))} are not compared, because all runs use the packages on this "
            f"machine. To test them, {DEPENDENCY_HINT}."
        )
    replaced = find_replaced_files(runner.builds, old, new, has_same_builds=before.identity == after.identity)
    if names := format_list(map(one_line, sorted(replaced - {*map(str, runner.documents), *files}))):
        sentences.append(
            f"Changes to {names} are not compared, because {old.short} was built and started with newer files. To test them, "
            "start from a commit that has these files, or use `meshkit-chaos run` on each commit."
        )
    return sentences


def describe_unreferenced_changes(runner: CommitRunner, old: Commit, new: Commit) -> list[str]:
    """Return the assumption on which the all-clear for two equal builds rests, if any file changed that could matter."""
    changed = sorted(path for path in list_changes(runner.builds, old, new)[0] if not NOT_READ.fullmatch(path))
    names = format_list(map(one_line, changed))
    return [f"This assumes that members do not read {names} from your checkout."] if changed else []


def _has_other_launch_settings(runner: CommitRunner, old: Commit, first: Commit, new: Commit) -> bool:
    """Return whether ``new`` starts the members differently. If ``old`` has no environment file, that of ``first`` counts."""
    repository, recipe = runner.builds.repository, runner.builds.recipe
    own, after = _load_environment(runner, old), _load_environment(runner, new)
    before = own or _load_environment(runner, first)
    if before is None or after is None:
        return before is not after
    # Without its own version of that file, a commit is built from the newest paths.
    has_own_paths = own is not None and own.path.endswith(f"/{recipe.document}")
    assumed = {one.name for one in recipe.varied if not has_own_paths and repository.has_source(Path(one.path), old)}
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
    varied = {(one.name, bool(one.build)) for one in runner.builds.recipe.varied if one.name not in assumed_paths}
    programs = [word for one in system_programs(found) for word in one.command[:1]]
    programs += [one.path + one.digest for one in found.binaries.values() if (one.name, bool(one.build)) not in varied]
    joining = found.membership.env if found.membership else None
    return hash_settings(found), [expand_variables(found, word) for word in programs], found.settings, joining
