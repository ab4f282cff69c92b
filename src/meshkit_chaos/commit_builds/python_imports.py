"""Finds changed Python code that members import from outside their build, as after ``pip install .`` or ``pip install -e .``.

The members' own interpreter reports where it finds each module, once for each build, because the layout may differ by commit.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import zipfile
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import takewhile
from pathlib import Path
from typing import Final

from meshkit_chaos.commit_builds.borrowed_files import find_build_scripts
from meshkit_chaos.commit_builds.build_cache import BuildCache
from meshkit_chaos.commit_builds.commit_range import Commit
from meshkit_chaos.commit_builds.outside_inputs import read_small_text
from meshkit_chaos.environments.shared_template_variables import INHERITED_VARIABLES
from meshkit_chaos.scenario.binary_references import BINARY_TEMPLATE, binaries_used_by, expand_variables, launch_texts
from meshkit_chaos.scenario.environment_file_model import ProgramDescription

IMPORT_HINT: Final = (
    "set PYTHONPATH under `env` to the directories in ${binary.NAME} that have the package in each version, "
    "or use a Python in which your project is not installed"
)
_PYTHON: Final = re.compile(r"(python|pypy)[\d.]*")
_IMPORT: Final = re.compile(r"""(?:\bimport\s+|\bfrom\s+|\s-m\s*|_module\(['"])(\w+)""")
_WORD: Final = re.compile(r"(?<![\w/.{-])\w+")
_NOT_RUN: Final = frozenset(("__init__", "__main__", "conftest", "docs", "examples", "setup", "test", "tests"))
_FIND_MODULES: Final = """
import importlib.util, json, sys
names, search_path = json.load(sys.stdin)
sys.path[:] = search_path + [entry for entry in sys.path if entry]
specs = filter(None, map(importlib.util.find_spec, set(names).difference(sys.modules)))
print(json.dumps({spec.name: [*(spec.submodule_search_locations or ()), spec.origin or ""][0] for spec in specs}))
"""


@dataclass(frozen=True, slots=True)
class _Launch:
    """How a program starts Python. ``code`` has its scripts and builds, and ``names`` the words of its settings."""

    interpreter: str
    search_path: tuple[str, ...] = ()
    code: tuple[Path, ...] = ()
    names: frozenset[str] = frozenset()

    def find_modules(self, names: Iterable[str]) -> dict[str, Path]:
        """Return the file or directory of each top-level module that can be imported. None of them is executed."""
        with suppress(OSError, ValueError, IndexError, subprocess.SubprocessError):  # no member would start with it either
            output = subprocess.check_output(
                [self.interpreter, "-B", "-c", _FIND_MODULES],
                input=json.dumps([sorted(names), self.search_path]).encode(),
                env={name: os.environ[name] for name in INHERITED_VARIABLES if name in os.environ},
                cwd="/",
                stderr=subprocess.DEVNULL,
            )
            return {name: Path(path) for name, path in json.loads(output.splitlines()[-1]).items()}
        return {}

    def find_names(self, pattern: re.Pattern[str]) -> frozenset[str]:
        """Return the words of the settings, and the names that a pattern captures in the code."""
        return self.names.union(name for path in self.code for text in _read_sources(path) for name in pattern.findall(text))

    def supplies(self, path: Path) -> bool:
        return any(map(path.is_relative_to, (*self.code, *map(Path, self.search_path))))


def find_imports_outside_builds(builds: BuildCache, commit: Commit, changed: Collection[str]) -> set[str]:
    """Return the changed modules that a commit's members or build scripts get from the checkout or an installed copy."""
    recipe, root = builds.recipe, builds.repository.root
    files = [Path(path).with_suffix("") for path in changed if path.endswith(".py")]
    names = {part for file in files for part in file.parts if part.isidentifier()} - _NOT_RUN
    if not names:
        return set()
    changed_paths = {path for file in files for path in (file, *file.parents)}
    top_level = {path.name for path in changed_paths if not any((root / one / "__init__.py").exists() for one in path.parents)}

    def is_changed_code(path: Path) -> bool:
        if path.parent.name in {"site-packages", "dist-packages"}:
            return path.stem in top_level and _is_copy(path, root, changed_paths)
        return builds.repository.relative_path(path.resolve().with_suffix("")) in changed_paths

    def existed(module: Path) -> bool:
        return any(builds.repository.tracked_path(root / f"{module}{end}", commit) for end in (".py", "/__init__.py"))

    built = builds.with_binaries_of(recipe.environment, commit).binaries
    copies, found = {name: binary.path for name, binary in built.items()}, set[str]()
    members = () if recipe.sources.runs_in_containers else recipe.environment.members
    for launch in {*_build_launches(builds), *(one for member in members for one in _member_launches(builds, member, copies))}:
        modules = launch.find_modules(names)
        if outside := {name for name, path in modules.items() if not launch.supplies(path) and is_changed_code(path)}:
            found |= outside & launch.find_names(_IMPORT)
            # A plug-in is loaded by a name in any file. The name of a newer module would be there only by chance.
            older = {name for name in outside if any(one.name == name and existed(one) for one in changed_paths)}
            found |= older & launch.find_names(_WORD) if older else set()
    return found


def _read_sources(path: Path) -> Iterator[str]:
    """Yield the text of a script, or of each file in a directory or Python archive."""
    yield from map(read_small_text, (path, *path.rglob("*")))
    with suppress(OSError, zipfile.BadZipFile), zipfile.ZipFile(path) as archive:
        yield from (archive.read(name).decode(errors="replace") for name in archive.namelist() if name.endswith(".py"))


def _is_copy(installed: Path, root: Path, changed: Iterable[Path]) -> bool:
    """Return whether an installed module is the project's own, and not a library that shares its name with a directory."""
    own = {file.name for path in changed if path.name == installed.stem for file in (root / path).rglob("*.py")}
    return installed.is_file() or bool(own & {file.name for file in installed.rglob("*.py")})


def _build_launches(builds: BuildCache) -> Iterator[_Launch]:
    """Yield the Python of each build command. A build that sets PYTHONPATH is taken to import from its own commit."""
    root = Path(builds.recipe.files_root)
    for binary in (one for one in builds.recipe.varied if one.build):
        text = "\n".join([" ".join(binary.build), *(read_small_text(root / path) for path in find_build_scripts(binary, root))])
        text = re.sub(r"\bzipapp\b.*", "", text)  # its -m option imports nothing
        if "PYTHONPATH" not in text and (interpreter := _find_interpreter(binary.build, None) or shutil.which("python3")):
            yield _Launch(interpreter, names=frozenset(_IMPORT.findall(text)))


def _member_launches(builds: BuildCache, member: ProgramDescription, copies: dict[str, str]) -> Iterator[_Launch]:
    """Yield the Python that a member runs, or that its start script would find."""
    recipe = builds.recipe

    def resolve(text: str) -> str:
        text = expand_variables(recipe.environment, text)
        text = text.replace("${environment.dir}", str(Path(recipe.environment.path).parent.absolute()))
        return BINARY_TEMPLATE.sub(lambda found: copies.get(found[1], ""), text)

    words, env = list(map(resolve, member.command)), {name: resolve(text) for name, text in member.env.items()}
    programs = [shutil.which(word) or word for word in takewhile(lambda word: word not in {"-m", "-c"}, words)]
    scripts = [Path(word) for word in programs if word.startswith("/") and _is_script(Path(word))][:1]
    search_path = [_search_directory(script) for script in scripts]
    search_path += [] if {"-I", "-E"} & {*words[1:3]} else env.get("PYTHONPATH", "").split(":")
    settings = " ".join(map(resolve, launch_texts(member)))
    if interpreter := _find_interpreter(words, env.get("PATH")) or shutil.which("python3", path=env.get("PATH")):
        yield _Launch(
            interpreter,
            search_path=tuple(os.path.normpath(entry) for entry in search_path if entry.startswith("/")),
            code=(*scripts, *(Path(copies[name]) for name in binaries_used_by(member))),
            names=frozenset(_WORD.findall(settings)),
        )


def _search_directory(script: Path) -> str:
    """Return the entry that running a script or archive adds to Python's search path. A shell script adds none."""
    text = read_small_text(script)
    is_python = script.suffix == ".py" or _PYTHON.search(text.partition("\n")[0] if text.startswith("#!") else "")
    return str(script.resolve().parent) if is_python else str(script)


def _is_script(path: Path) -> bool:
    with suppress(OSError):  # the word may be too long for a path
        is_archive = (path / "__main__.py").exists() or (path.is_file() and zipfile.is_zipfile(path))
        is_text = path.suffix in {".py", ".sh"} or read_small_text(path).startswith("#!")
        return (is_archive or is_text) and not _PYTHON.fullmatch(path.name)
    return False


def _find_interpreter(command: Sequence[str], search_path: str | None) -> str | None:
    """Return the Python that a command names, directly or in the first line of its program."""
    program = shutil.which(command[0]) if command else None
    shebang = read_small_text(Path(program)).partition("\n")[0].removeprefix("#!").split() if program else []
    pythons = (word for word in (program or "", *command, *shebang) if _PYTHON.fullmatch(Path(word).name))
    return next((str(Path(found).absolute()) for word in pythons if (found := shutil.which(word, path=search_path))), None)
