"""Finds the changes between two commits that can affect the members, but that running their builds does not test.

Only the builds differ between the runs of ``bisect`` and ``compare``. Every other file comes from one commit, so a change to it
has no effect on the runs, and neither command may then report that the commits behave the same.
"""

from __future__ import annotations

import re
from contextlib import suppress
from pathlib import Path
from typing import Final

from meshkit_chaos.bisect.single_commit_runner import CommitRunner
from meshkit_chaos.commit_builds.commit_range import Commit
from meshkit_chaos.commit_builds.dependency_lists import DEPENDENCY_HINT, find_replaced_dependencies
from meshkit_chaos.commit_builds.outside_inputs import (
    NOT_READ,
    InputFinder,
    find_borrowed_output,
    list_changes,
    system_programs,
)
from meshkit_chaos.commit_builds.python_imports import IMPORT_HINT, find_imports_outside_builds
from meshkit_chaos.environments.shared_template_variables import with_variables
from meshkit_chaos.errors import DocumentError
from meshkit_chaos.gate.system_inputs import system_settings
from meshkit_chaos.input_files import load_environment_if_valid, named_environment_file, read_document
from meshkit_chaos.report.text_escaping import one_line
from meshkit_chaos.scenario.binary_references import binaries_used_by, expand_variables
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.text_formatting import format_list

_BUILD_OR_SETTINGS: Final = re.compile(
    r"(?i)(.*/)?(.*(make|docker|container|just)file.*|(build|pack|setup)[^/]*|.*\.(sh|bash|mk|ya?ml|toml|conf|ini|env))"
)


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
    edited = {path for path in before.borrowed if runner.builds.repository.was_edited(path, old, new)}
    edited |= changed.intersection(before.borrowed) if before.identity == after.identity else set()
    edited |= find_borrowed_output(runner.builds, old)
    if before.borrowed or first != old or not recipe.document:
        edited |= _find_superseded_files(runner, old, new, has_same_builds=before.identity == after.identity)
    edited |= _find_predecessors(runner, changed)
    edited -= {*map(str, runner.documents), *files}
    if names := format_list(one_line(path) for path in sorted(edited) if not NOT_READ.fullmatch(path)):
        sentences.append(
            f"Changes to {names} are not compared, because {old.short} was built and started with newer files. To test them, "
            "start from a commit that has these files, or use `meshkit-chaos run` on each commit."
        )
    return sentences


def _find_predecessors(runner: CommitRunner, changed: set[str]) -> set[str]:
    """Return the changed files that may be earlier versions of a binary which only the checkout has."""
    repository, recipe = runner.builds.repository, runner.builds.recipe
    used = binaries_used_by(*system_programs(runner.environment))
    newer = [Path(one.path) for one in recipe.fixed if one.name in used and repository.relative_path(Path(one.path))]
    names = {file.name for path in newer for file in (path, *path.rglob("*"))}
    outside = (path for path in map(Path, changed) if not any(path.is_relative_to(one.path) for one in recipe.varied))
    return {str(path) for path in outside if newer and (path.name in names or not (repository.root / path).exists())}


def _find_superseded_files(runner: CommitRunner, old: Commit, new: Commit, *, has_same_builds: bool) -> set[str]:
    """Return the changed files that may have built or configured a commit which now uses those of a newer commit."""
    repository, recipe = runner.builds.repository, runner.builds.recipe
    added = {
        Path(path).name for path in (*repository.differing_paths(old, new, only="A"), *runner.builds.known[old.id].borrowed)
    }
    sources = [binary.path for binary in recipe.varied if not binary.build]
    sources += [str(one) for path in sources if (one := repository.path_before_move(Path(path), old, new)).parts]
    replaced = repository.lost_paths(old, new, only="D")
    kept = {path for path in replaced if any(map(Path(path).is_relative_to, sources))}
    kept |= {path for path in replaced if any(repository.has_source(Path(one, path), new) for one in sources)}
    found = {path for path in replaced if Path(path).name in added} - kept
    # If the builds are equal, an edited script cannot have been used.
    candidates = repository.lost_paths(old, new, only="DM") if has_same_builds else replaced
    return found.union(filter(_BUILD_OR_SETTINGS.fullmatch, candidates))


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
    return system_settings(found), [expand_variables(found, word) for word in programs], found.settings, joining
