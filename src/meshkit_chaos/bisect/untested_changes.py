"""Finds the changes between two commits that can affect the members, but that running their builds does not test.

Only the builds differ between the runs of ``bisect`` and ``compare``. Every other file comes from one commit, so a change to it
has no effect on the runs, and neither command may then report that the commits behave the same.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterable, Iterator
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Final

from meshkit_chaos.bisect.editable_installs import find_editable_sources
from meshkit_chaos.bisect.single_commit_runner import CommitRunner
from meshkit_chaos.commit_builds.commit_range import Commit
from meshkit_chaos.environments.shared_template_variables import with_variables
from meshkit_chaos.gate.system_inputs import system_settings
from meshkit_chaos.input_files import load_environment_if_valid
from meshkit_chaos.report.text_escaping import one_line
from meshkit_chaos.scenario.binary_references import binaries_used_by, expand_variables, launch_texts
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription, ProgramDescription
from meshkit_chaos.text_formatting import format_list

_DIRECTORY: Final = "${environment.dir}"
_CODE_SUFFIXES: Final = (".py", ".js", ".mjs", ".cjs", ".ts", ".rb", ".pl", ".php", ".lua", ".sh", ".bash", ".jar", ".dll")
_NOT_READ: Final = re.compile(
    r"(docs?|\.github)/.*|(.*/)?(README.*|LICENSE.*|CHANGE(S|LOG).*|\.git\w+|chaos-[\w.-]+\.yaml|.*\.(md|rst|adoc))"
)
"""Documentation and this tool's own files, which count only if a setting names them exactly."""
_DEPENDENCY_LISTS: Final = re.compile(
    r"(.*/)?(requirements\.txt|(uv|poetry|Pipfile|yarn|Gemfile)\.lock|(package|pnpm)-lock\.\w+)"
)
_PATH_END: Final = r"""[^\s,:;'"()]*"""
_IMPORT: Final = re.compile(r"""(?m)^\s*(?:from|import)\s+(\w+)|(?:require\(|from )['"](?:\.+/)*([\w-]+)""")
_MAX_TEXT_BYTES: Final = 1 << 20


def describe_untested_changes(runner: CommitRunner, old: Commit, new: Commit) -> list[str]:
    """Return a sentence for each kind of change that the builds of two commits leave untested. Both must have been built."""
    recipe, repository = runner.builds.recipe, runner.builds.repository
    before, after = runner.builds.known[old.id], runner.builds.known[new.id]
    changed, first = set(repository.differing_paths(old, new)), old
    if recipe.document and not repository.tracked_path(repository.root / recipe.document, old):
        # The files that came with the environment file belong to the test. Only later edits to them are changes.
        first = next(iter(repository.commits_touching(old, new, [Path(recipe.document)])), new)
        changed -= set(repository.differing_paths(old, first, only="A"))
        changed |= set(repository.differing_paths(first, new))
    documents = changed.intersection(map(str, runner.documents))
    finder = _InputFinder(runner, changed - documents)
    files = finder.find_inputs(new, has_same_builds=before.identity == after.identity)
    used = binaries_used_by(*runner.environment.all_programs)
    sentences = []
    if files:
        sentences.append(
            f"Changes to {format_list(map(one_line, sorted(files)))} are not compared, because the members may read these "
            "files from outside a build. List the directory under `binaries`, and use it only as ${binary.NAME}."
        )
    if documents and _launch_settings(runner, first) != _launch_settings(runner, new):
        sentences.append(
            f"Changes to how {recipe.document} starts the members are not compared, because all runs use one version of that "
            "file. To test them, use `meshkit-chaos run` on each commit."
        )
    if unused := [name for name, digest in after.digests.items() if name not in used and digest != before.digests[name]]:
        sentences.append(f"Changes to the binary {format_list(unused)} are not compared, because no command uses it.")
    editable = set(find_editable_sources(recipe, repository.root))
    modules = [Path(path) for path in changed if path.endswith(".py")]
    if shadowing := sorted(str(one) for one in editable if any(path.with_suffix("").is_relative_to(one) for path in modules)):
        sentences.append(
            f"Changes in {format_list(map(repr, shadowing))} are not compared, because Python imports that code from your "
            "checkout (`pip install -e`). Set PYTHONPATH under `env` to the directory in ${binary.NAME} that has the package."
        )
    is_built = after.images or any(binary.build for binary in recipe.varied)
    if not is_built and (lists := sorted(filter(_DEPENDENCY_LISTS.fullmatch, changed - files))):
        sentences.append(
            f"Changes to {format_list(map(one_line, lists))} are not compared, because all runs use the packages on this "
            "machine. To test them, install the packages into the build with a `build` command."
        )
    edited = changed.intersection(before.borrowed if first != old else ()) - documents - files
    if names := format_list(one_line(path) for path in sorted(edited) if not _NOT_READ.fullmatch(path)):
        sentences.append(
            f"Changes to {names} are not compared, because {old.short} was built with the newest version. To test them, "
            f"start from {first.short}."
        )
    return sentences


def _launch_settings(runner: CommitRunner, commit: Commit) -> object:
    """Return a value that is equal for commits whose environment files start the same programs in the same way."""
    with runner.builds.worktrees.checked_out(commit, purpose="build") as root:
        found = load_environment_if_valid(root / runner.builds.recipe.document)
    if found is None:
        return None
    found = with_variables(found, {name: text for name, text in runner.options.variables.items() if name in found.vars})
    varied = {binary.name for binary in runner.builds.recipe.varied}
    programs = [word for one in _system_programs(found) for word in one.command[:1]]
    programs += [binary.path + binary.digest for binary in found.binaries.values() if binary.name not in varied]
    joining = found.membership.env if found.membership else None
    return system_settings(found), [expand_variables(found, word) for word in programs], found.settings, joining


def _system_programs(environment: EnvironmentDescription) -> tuple[ProgramDescription, ...]:
    """Return all programs except long-running clients, which belong to the test."""
    return (*environment.members, *environment.dependencies, *(client for client in environment.clients if client.once))


class _InputFinder:
    """Selects the changed files that members may read from outside their builds. Paths start at the repository's root."""

    def __init__(self, runner: CommitRunner, changed: Collection[str]) -> None:
        self._builds, self._recipe, self._environment = runner.builds, runner.builds.recipe, runner.environment
        self._root, self._changed = runner.builds.repository.root, set(changed)
        self._relevant = {path for path in changed if not _NOT_READ.fullmatch(path)}
        self._documents = set(map(str, runner.documents))

    def find_inputs(self, commit: Commit, *, has_same_builds: bool) -> set[str]:
        """Return the changed files that settings and code refer to.

        With equal builds nothing runs, so every change counts unless the builds are known to hold all the code.
        """
        named, found = set(self._named_paths()), set[str]()
        built = self._builds.with_binaries_of(self._environment, commit).binaries
        imported, provided, mentioned = set[str](), set[str](), set[str]()
        for binary in (one for one in self._recipe.varied if one.native == "any"):
            copy = Path(built[binary.name].path)
            files = list(copy.rglob("*")) if copy.is_dir() else [copy]
            provided.update(file.stem for file in files)
            if any(f"${{binary.{binary.name}}}/.." in text for one in self._environment.members for text in launch_texts(one)):
                provided.add(binary.name)
            for text in (_read_text(file) for file in files if not file.is_symlink()):
                named.update(self._checkout_paths_in(text))
                imported.update(_imported_names(text) if has_same_builds or not binary.build else ())
                mentioned.update(re.findall(r"/([\w.-]+)", text) if text.startswith("#!") else ())
        found |= self._modules_named(imported - provided)  # they may be installed from the checkout
        found |= {path for path in self._relevant if named and Path(path).name in mentioned and self._is_outside_builds(path)}
        if has_same_builds and self._may_run_other_code(named):
            found |= self._relevant
        for path in self._with_included_files(named):
            found |= self._changed & {path} | self._changes_at(path)
        return found

    def _is_outside_builds(self, path: str) -> bool:
        return not any(Path(path).is_relative_to(binary.path) for binary in self._recipe.varied)

    def _named_paths(self) -> Iterator[str]:
        """Yield the paths that the environment passes to its programs. A ``*`` stands for a member's template."""
        environment, programs = self._environment, _system_programs(self._environment)
        texts = [text for program in programs for text in launch_texts(program)]
        texts += [joined.item for joined in environment.joined.values()]
        for text in (expand_variables(environment, text) for text in texts):
            endings = re.findall(f"{re.escape(_DIRECTORY)}({_PATH_END})", text)
            endings += [text.removeprefix(_DIRECTORY)] if text.startswith(_DIRECTORY) else []
            yield from self._inside(Path(self._recipe.folder + re.sub(r"\$\{[^}]*\}", "*", ending)) for ending in endings)
            yield from self._checkout_paths_in(text)
        words = (expand_variables(environment, word) for program in programs for word in program.command[:1])
        yield from self._inside(Path(word) for word in words if "/" in word and "${" not in word)
        yield from self._inside(self._recipe.sources.inputs)

    def _checkout_paths_in(self, text: str) -> Iterator[str]:
        return self._inside(map(Path, re.findall(re.escape(str(self._root)) + _PATH_END, text)))

    def _inside(self, paths: Iterable[Path]) -> Iterator[str]:
        """Yield those paths that are in the repository, and the targets of any links among them."""
        for path in paths:
            for form in (path, Path(os.path.realpath(path))):
                if (relative := self._recipe.to_repository_path(form, self._builds.repository)) is not None:
                    yield str(relative)

    def _with_included_files(self, named: Collection[str]) -> list[str]:
        """Return the paths, and all paths that their files refer to, as by ``include``, ``source`` or a link."""
        pending = sorted(named)
        for path in pending:  # the list grows
            file = Path(self._recipe.files_root, path)
            found = [
                file.parent / word.lstrip("/") for word in set(re.findall(r"[\w./*-]*[\w*]\.\w+|\.env\b", _read_text(file)))
            ]
            found = [one for one in found if "*" in one.name or os.path.isfile(one)]  # noqa: PTH113  # the word may be too long
            found += [one for one in file.rglob("*") if one.is_symlink()] if os.path.lexists(file) else []
            if file in self._recipe.sources.inputs and file.suffix in (".yaml", ".yml"):  # it also names files in its images
                found = [one for one in found if one.suffix not in _CODE_SUFFIXES and "ockerfile" not in one.name]
            pending += sorted(set(self._inside(found)).difference(pending, self._documents))
        return pending

    def _changes_at(self, path: str) -> set[str]:
        """Return the changes in a directory, to a submodule that contains the path, or to the modules of a script."""
        file = Path(self._recipe.files_root, path)
        patterns = [path, f"{path}/*"]
        patterns += [f"{Path(path).parent}/*{file.suffix}"] if file.suffix in _CODE_SUFFIXES and file.suffix != ".sh" else []
        patterns = [pattern.removeprefix("./").replace("[", "[[]") for pattern in patterns]
        found = {one for one in self._relevant if path.startswith(f"{one}/") or any(fnmatchcase(one, p) for p in patterns)}
        text = _read_text(file)
        imported = _imported_names(text)
        found |= self._modules_named(imported)
        if file.suffix == ".py" and not re.search(r"sys\.path|__file__", text):
            # Python looks beside the script first. A module anywhere else is reached through its build.
            beside = {one: Path(os.path.relpath(one, Path(path).parent)).parts for one in found}
            return {
                one for one, parts in beside.items() if len(parts) == 1 or parts[0] in imported or self._is_outside_builds(one)
            }
        return found

    def _modules_named(self, names: set[str]) -> set[str]:
        code = (path for path in self._relevant if path.endswith(_CODE_SUFFIXES))
        return {path for path in code if names.intersection(Path(path).with_suffix("").parts)}

    def _may_run_other_code(self, named: Collection[str]) -> bool:
        """Return whether a member may run code from the repository that is in none of the builds."""
        recipe, files_root = self._recipe, Path(self._recipe.files_root)
        varied = {binary.name for binary in recipe.varied}
        others = (member for member in self._environment.members if member.name not in recipe.sources.built_members)
        launchers = [binary.path for binary in recipe.varied if not binary.build and binary.native == "any"]
        return (
            any(varied.isdisjoint(binaries_used_by(member)) for member in others)
            or any(self._inside(Path(binary.path) for binary in recipe.fixed))
            or any(str(self._root) in word for binary in recipe.varied for word in binary.build[1:])
            or any(Path(recipe.folder).is_relative_to(self._root / path) for path in named)
            or any(_is_code(root / path) for path in (*named, *launchers) for root in (files_root, self._root))
        )


def _is_code(file: Path) -> bool:
    is_executable = os.access(file, os.X_OK) and file.is_file()
    return is_executable or file.suffix in _CODE_SUFFIXES or _read_text(file).startswith("#!")


def _imported_names(text: str) -> set[str]:
    return {python or node for python, node in _IMPORT.findall(text)}


def _read_text(file: Path) -> str:
    """Return the content of a small text file, or an empty string for anything else."""
    try:
        content = file.read_bytes() if file.is_file() and file.stat().st_size <= _MAX_TEXT_BYTES else b""
    except OSError:
        return ""
    return "" if b"\0" in content else content.decode(errors="replace")
