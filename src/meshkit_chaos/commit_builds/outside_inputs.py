"""Finds the changed files that members may read from the checkout instead of from a commit's build."""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterable, Iterator
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Final

from msgspec import structs

from meshkit_chaos.commit_builds.borrowed_files import find_build_scripts
from meshkit_chaos.commit_builds.build_cache import BuildCache
from meshkit_chaos.commit_builds.commit_range import Commit
from meshkit_chaos.commit_builds.docker_contexts import list_copy_sources
from meshkit_chaos.commit_builds.launcher_paths import find_reached_files
from meshkit_chaos.git import git_output
from meshkit_chaos.scenario.binary_references import binaries_used_by, expand_variables, launch_texts
from meshkit_chaos.scenario.environment_file_model import BinaryDescription, EnvironmentDescription, ProgramDescription

_DIRECTORY: Final = "${environment.dir}"
_CODE_SUFFIXES: Final = (".py", ".js", ".mjs", ".cjs", ".ts", ".rb", ".pl", ".php", ".lua", ".sh", ".bash", ".jar", ".dll")
NOT_READ: Final = re.compile(
    r"docs?/.*\.(txt|html|css|png|jpe?g|gif|svg|pdf)|\.github/.*"
    r"|(.*/)?(README.*|LICENSE.*|CHANGE(S|LOG).*|\.git\w+|chaos-[\w.-]+\.yaml|.*\.(md|rst|adoc))"
)
"""Documentation and this tool's own files, which count only if a setting names them exactly. A schema is no documentation."""
_PATH_END: Final = r"""[^\s,:;'"()]*"""
_IMPORT: Final = re.compile(r"""(?m)^\s*(?:from|import)\s+(\w+)|(?:require\(|from )['"](?:\.+/)*([\w-]+)""")
_PARENT_PATH: Final = re.compile(r"""(?:\.\./|\.\.['"]\s*[,/]\s*['"]|\.parent(?:\.parent|s\[[1-9]\])\s*/\s*['"])(\w[\w.-]*)""")
"""Captures the first name of a path that code builds from a parent directory."""
_MAX_TEXT_BYTES: Final = 1 << 20


def list_changes(builds: BuildCache, old: Commit, new: Commit) -> tuple[set[str], Commit]:
    """Return the paths that changed between two commits, and the first commit of the range that has the environment file."""
    recipe, repository = builds.recipe, builds.repository
    changed, first = set(repository.differing_paths(old, new)), old
    if recipe.document and not repository.tracked_path(repository.root / recipe.document, old):
        # The files that came with the environment file belong to the test. Only later edits to them are changes.
        first = next(iter(repository.commits_touching(old, new, [Path(recipe.document)])), new)
        earlier = repository.differing_paths(old, repository.commit(first.parents[0])) if first.parents else []
        changed -= set(repository.differing_paths(old, first, only="A")).difference(earlier)
        changed |= set(repository.differing_paths(first, new))
    return changed, first


def system_programs(environment: EnvironmentDescription) -> tuple[ProgramDescription, ...]:
    """Return all programs except long-running clients, which belong to the test."""
    return (*environment.members, *environment.dependencies, *(client for client in environment.clients if client.once))


class InputFinder:
    """Selects the changed files that members may read from outside their builds. Paths start at the repository's root."""

    def __init__(
        self, builds: BuildCache, changed: Collection[str], documents: Iterable[Path], *, only_members: bool = False
    ) -> None:
        self._builds, self._recipe, self._environment = builds, builds.recipe, builds.recipe.environment
        self._inputs = self._recipe.sources.member_mounts if only_members else self._recipe.sources.inputs
        if only_members:
            self._environment = structs.replace(self._environment, clients=(), dependencies=())
        self._root, self._changed = builds.repository.root, set(changed)
        self._relevant = {path for path in changed if not NOT_READ.fullmatch(path)}
        self._documents = set(map(str, documents))

    def find_inputs(self, commit: Commit, *, has_same_builds: bool) -> set[str]:
        """Return the changed files that settings and code refer to.

        With equal builds nothing runs, so every change counts unless the builds are known to hold all the code.
        """
        named, found = {path for path in self._named_paths() if not self._is_interpreter(Path(path))}, set[str]()
        built = self._builds.with_binaries_of(self._environment, commit).binaries
        imported, provided, mentioned, above = set[str](), set[str](), set[str](), set[str]()
        for binary in (one for one in self._recipe.varied if one.native == "any"):
            copy = Path(built[binary.name].path)
            files = list(copy.rglob("*")) if copy.is_dir() else [copy]
            provided.update(file.stem for file in files)
            if any(f"${{binary.{binary.name}}}/.." in text for one in self._environment.members for text in launch_texts(one)):
                provided.add(binary.name)
            for text in (read_small_text(file) for file in files if not file.is_symlink()):
                named.update(self._checkout_paths_in(text))
                if has_same_builds and str(self._builds.worktrees.scratch) in text:  # it refers to the source that built it
                    found |= self._relevant
                imported.update(_imported_names(text) if has_same_builds or not binary.build else ())
                above.update(_PARENT_PATH.findall(text) if not binary.build else ())
                mentioned.update(re.findall(r"/([\w.-]+)", text) if text.startswith("#!") else ())
        for binary in self._recipe.varied:
            named.update(self._paths_left_in_checkout(binary, Path(built[binary.name].path)))
        found |= self._changes_to_base_images()
        absent = {name for name in above if Path(name).stem not in provided}  # the code may silently use defaults instead
        found |= {path for path in self._relevant if absent.intersection(Path(path).parts) and self._is_outside_builds(path)}
        found |= self._modules_named(imported - provided)  # they may be installed from the checkout
        found |= {path for path in self._relevant if named and Path(path).name in mentioned and self._is_outside_builds(path)}
        generated = [Path(path) for path in named if git_output(self._root, "check-ignore", "--", path, f"{path}/")]
        reads_output = self._reads_shared_output(generated)
        if reads_output or (has_same_builds and (generated or self._may_run_other_code(named))):  # any source may affect them
            found |= self._relevant
        for path in self._with_included_files(named):
            found |= self._changed & {path} | self._changes_at(path) | self._changes_beside(path)
        for file, text in self._launchers(named):
            found |= find_reached_files(file, text, self._relevant)
        return found

    def _launchers(self, named: Collection[str]) -> Iterator[tuple[Path, str]]:
        """Yield the place and text of each file or inline script that members use from the checkout."""
        if self._recipe.sources.runs_in_containers:  # a container sees only its mounts
            return
        root, programs = Path(self._recipe.files_root), system_programs(self._environment)
        texts = [expand_variables(self._environment, text) for program in programs for text in launch_texts(program)]
        words = set(re.findall(r"[\w-]+", " ".join(texts)))
        scripts = (one for path in named for one in (root / path).glob("*") if one.stem in words and _is_code(one))
        for path in self._with_included_files({*named, *self._inside(scripts)}):
            yield Path(path), read_small_text(root / path)
        for text in (text for text in texts if re.search(rf"cd \W?{re.escape(_DIRECTORY)}(?!/)", text)):
            for place in self._inside([Path(self._recipe.folder, "script")]):
                yield Path(place), re.sub(r"\$\{binary\S*", "", text).replace(_DIRECTORY, "$0")

    def _is_interpreter(self, path: Path) -> bool:
        """Return whether a path is a program of the user's virtual environment, whose imports are checked separately."""
        is_built = any(binary.build and path.is_relative_to(binary.path) for binary in self._recipe.varied)
        is_copied_script = any(Path(one).name == path.name for one in self._relevant)
        is_in_venv = path.parent.name == "bin" and (self._root / path.parent.parent / "pyvenv.cfg").exists()
        return is_in_venv and not is_built and not is_copied_script

    def _reads_shared_output(self, generated: Collection[Path]) -> bool:
        """Return whether members use build output that all commits share: in the checkout, or outside the repository."""
        recipe, used = self._recipe, binaries_used_by(*system_programs(self._environment))
        outputs = [Path(binary.path) for binary in recipe.varied if binary.build]
        folders = (Path(recipe.folder, binary.folder) for binary in recipe.fixed if binary.build and binary.name in used)
        return any(self._inside(folders)) or any(
            one.is_relative_to(path) or path.is_relative_to(one.parent if one.parent.parts else one)
            for path in generated
            for one in outputs
        )

    def _changes_beside(self, path: str) -> set[str]:
        """Return the changes to files that a program may find from a settings file, such as those in ``conf.d``."""
        file, folder = Path(self._recipe.files_root, path), Path(path).parent
        is_own_folder = folder.parts and self._root / folder != Path(self._recipe.folder)
        if not file.is_file() or file in self._recipe.sources.inputs:  # a container sees only the mounted file
            return set()
        near = (one for one in map(Path, filter(self._is_outside_builds, self._relevant)) if one.is_relative_to(folder))
        return {
            str(one)
            for one in near
            if is_own_folder or one.parent.suffix == ".d" or (one.parent, one.suffix) == (folder, file.suffix)
        }

    def _paths_left_in_checkout(self, binary: BinaryDescription, copy: Path) -> Iterator[str]:
        """Yield the paths that a build takes from the user's checkout instead of its commit, by its command or by links."""
        scripts = (Path(self._recipe.files_root, path) for path in find_build_scripts(binary, Path(self._recipe.files_root)))
        for text in (*binary.build[1:], *map(read_small_text, scripts), *(os.environ.get(name, "") for name in binary.pass_on)):
            yield from self._checkout_paths_in(text)
        for link in copy.rglob("*"):
            if link.is_symlink() and (link.readlink().is_absolute() or not link.exists()):
                yield from self._inside([self._root / binary.path / link.parent.relative_to(copy) / link.readlink()])

    def _changes_to_base_images(self) -> set[str]:
        """Return the changes to other Dockerfiles and to what they copy, if an image is based on one that was built locally."""
        if not self._recipe.sources.has_local_base_image:
            return set()
        listed = git_output(self._root, "ls-files", "-z", "--", "*[Dd]ockerfile*", "*Containerfile*").split("\0")
        found = set[str]()
        for dockerfile in set(filter(None, listed)).difference(self._inside(self._recipe.sources.dockerfiles)):
            words, folder = list_copy_sources(read_small_text(self._root / dockerfile)), Path(dockerfile).parent
            paths = {
                os.path.normpath(folder / word if (self._root / folder / word).exists() or "*" in word else word)
                for word in words
            }
            found |= {
                one
                for one in self._relevant
                for path in (dockerfile, *paths)
                if fnmatchcase(one, path) or Path(one).is_relative_to(path)
            }
        return found

    def _is_outside_builds(self, path: str) -> bool:
        return not any(Path(path).is_relative_to(binary.path) for binary in self._recipe.varied)

    def _named_paths(self) -> Iterator[str]:
        """Yield the paths that the environment passes to its programs. A ``*`` stands for a member's template."""
        environment, programs = self._environment, system_programs(self._environment)
        texts = [text for program in programs for text in launch_texts(program)]
        texts += [joined.item for joined in environment.joined.values()]
        for text in (expand_variables(environment, text) for text in texts):
            endings = re.findall(f"{re.escape(_DIRECTORY)}({_PATH_END})", text)
            endings += [text.removeprefix(_DIRECTORY)] if text.startswith(_DIRECTORY) else []
            yield from self._inside(Path(self._recipe.folder + re.sub(r"\$\{[^}]*\}", "*", ending)) for ending in endings)
            yield from self._checkout_paths_in(text)
        words = (expand_variables(environment, word) for program in programs for word in program.command[:1])
        yield from self._inside(Path(word) for word in words if "/" in word and "${" not in word)
        yield from self._inside(self._inputs)
        searched = self._inside(Path(one) for one in os.get_exec_path() if one.startswith("/"))  # members and builds inherit it
        yield from (path for path in searched if git_output(self._root, "ls-files", "--", path))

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
                file.parent / word.lstrip("/")
                for word in set(re.findall(r"[\w./*-]*[\w*]\.\w+|\.env\b", read_small_text(file)))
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
        text = read_small_text(file)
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
    return is_executable or file.suffix in _CODE_SUFFIXES or read_small_text(file).startswith("#!")


def _imported_names(text: str) -> set[str]:
    return {python or node for python, node in _IMPORT.findall(text)}


def read_small_text(file: Path) -> str:
    """Return the content of a small text file, or an empty string for anything else."""
    try:
        content = file.read_bytes() if file.is_file() and file.stat().st_size <= _MAX_TEXT_BYTES else b""
    except OSError:
        return ""
    return "" if b"\0" in content else content.decode(errors="replace")
