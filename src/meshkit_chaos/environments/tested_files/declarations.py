"""Which of a repository's files belong to the system, and which to the test, according to what the project declares.

Nothing is inferred from what a program may read. Every file belongs to the system unless it is the tool's own, documentation,
part of the test, or part of another project.
"""

import hashlib
import posixpath
from collections.abc import Collection, Iterable, Iterator
from fnmatch import fnmatchcase
from pathlib import Path, PurePosixPath
from typing import Final

from msgspec import structs

from meshkit_chaos.environments.binaries.directories import has_skipped_name
from meshkit_chaos.environments.binaries.version_overrides import at_version
from meshkit_chaos.environments.commands.allowlist import environment_commands, scenario_commands
from meshkit_chaos.environments.tested_files.checkout import Checkout
from meshkit_chaos.scenario.environment.binaries import binaries_used_by, expand_variables
from meshkit_chaos.scenario.environment.model import DependencyDescription, EnvironmentDescription, MemberDescription
from meshkit_chaos.scenario.input_files import MODULES, OVERRIDES, POLICY, ROUTES, SCENARIOS, TESTS
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.scenario.project.loader import load_project
from meshkit_chaos.scenario.project.settings import PROJECT_FILE, ProjectSettings
from meshkit_chaos.slo.json_codec import encode
from meshkit_chaos.verdict.tested_files import FileSelection

TOOL_FILES: Final = (PROJECT_FILE, SCENARIOS, TESTS, POLICY, OVERRIDES, ROUTES, MODULES)
DOCUMENTATION: Final = (".md", ".rst")
SYSTEM_KEYS: Final = ("kind", "env", "vars", "joined", "simulated", "settings")
"""The fields of an environment that only configure the system. See ``hash_settings`` for those that also serve the test."""


class Declarations(FileSelection, frozen=True, kw_only=True):
    """The rules that apply a project's declarations to the paths of a repository."""

    def is_system(self, path: str) -> bool:
        """Return whether a tracked file belongs to the system."""
        if matches(path, self.inputs) or path in self.sources:
            return True
        if path in self.own or is_never_system(path) or matches(path, self.test):
            return False
        return matches(path, self.sources) or not matches(path, self.other_projects)

    def select_new_files(self, untracked: Iterable[str], tracked: Collection[str]) -> list[str]:
        """Return the untracked files that count: those in a declared path, or near a system file with the same suffix."""
        kinds = {_kind_of(path) for path in tracked if posixpath.splitext(path)[1] and self.is_system(path)}
        declared = [path for path in (*self.inputs, *self.sources) if path != "."]

        def has_relative(path: str) -> bool:
            folder, suffix = _kind_of(path)
            folders = (folder, *map(str, PurePosixPath(folder).parents))  # "." is not the root's name, so it matches nothing
            return any((folder, suffix) in kinds for folder in folders)

        found = (path for path in untracked if (has_relative(path) or matches(path, declared)) and self.is_system(path))
        return [path for path in found if not any(map(has_skipped_name, path.split("/")))]


def read_declarations(
    checkout: Checkout,
    commit: str,
    tracked: Collection[str],
    *,
    environment: EnvironmentDescription,
    scenarios: Iterable[Scenario],
    own_files: Iterable[str] = (),
    folder: str,
) -> Declarations:
    """Return the declarations of the project that has ``folder``. They come from the commit, so that an edit cannot exempt
    itself.

    The environment's ``path`` starts at the repository's root.
    """
    projects = project_folders(tracked)
    home = nearest_project(posixpath.join(folder, ""), projects)
    project = read_project(checkout, commit, home)

    def from_root(paths: Iterable[str]) -> tuple[str, ...]:
        return tuple(posixpath.normpath(project.folder / path) for path in paths)

    return Declarations(
        inputs=from_root(project.inputs),
        sources=tuple(path for version in list_versions(environment) for path in source_paths(version)),
        test=(*from_root(project.test_inputs), *find_scripts(scenarios, environment, tracked)),
        stamps=from_root(project.stamps),
        own=tuple(dict.fromkeys((*own_files, *map(str, project.listed_files)))),
        other_projects=tuple(folder for folder in projects if not matches(home or ".", (folder,)) and folder != "."),
    )


def read_project(checkout: Checkout, commit: str, folder: str | None) -> ProjectSettings:
    """Return a commit's project file in a directory, or the defaults if it is missing or invalid."""
    path = posixpath.normpath(posixpath.join(folder or ".", PROJECT_FILE))
    data = checkout.read(commit, path) if folder else None
    return (data and load_project(data, path=path).value) or ProjectSettings(folder=Path(folder or "."))


def project_folders(tracked: Iterable[str]) -> list[str]:
    """Return the directories that have a project file."""
    return [posixpath.dirname(path) or "." for path in tracked if posixpath.basename(path) == PROJECT_FILE]


def nearest_project(path: str, folders: Iterable[str]) -> str | None:
    """Return the directory of the project that a path belongs to, if any."""
    return max(
        (folder for folder in folders if matches(posixpath.normpath(path), (folder,))),
        key=lambda folder: (folder != ".", len(folder)),
        default=None,
    )


def is_never_system(path: str) -> bool:
    """Return whether a file's name shows that it is documentation or one of the tool's own files."""
    return path.endswith(DOCUMENTATION) or posixpath.basename(path) in TOOL_FILES


def matches(path: str, patterns: Iterable[str]) -> bool:
    """Return whether a path is one of these paths or globs, or lies in one."""
    return any(pattern in (".", path) or path.startswith(f"{pattern}/") or fnmatchcase(path, pattern) for pattern in patterns)


def list_versions(environment: EnvironmentDescription) -> tuple[EnvironmentDescription, ...]:
    """Return the environment as it starts and, if it can be upgraded, in the new version."""
    return (environment, at_version(environment, "new")) if environment.upgrade else (environment,)


def source_paths(environment: EnvironmentDescription) -> list[str]:
    """Return the paths of the ``binaries`` that the system uses without a build."""
    used = binaries_used_by(*environment.members, *environment.dependencies)
    return [
        _locate(environment, binary.path) for name, binary in environment.binaries.items() if name in used and not binary.build
    ]


def find_scripts(scenarios: Iterable[Scenario], environment: EnvironmentDescription, tracked: Collection[str]) -> list[str]:
    """Return the tracked files that the commands of probes, workloads, roles, clients and custom faults name.

    A file that the system's own commands name too belongs to the system.
    """
    scenarios = [structs.replace(scenario, prerequisites=()) for scenario in scenarios]
    tooling = structs.replace(environment, levers={}, observe=None, ready=None, drain=None, clients=(), dependencies=())
    test = [use.argv for use in (*scenario_commands(scenarios), *environment_commands(tooling, used_by=scenarios))]
    test += [client.command for client in environment.clients if not client.once]
    system = [member.command for member in _list_programs(environment)]
    system += [client.command for client in environment.clients if client.once]
    system += [(*lever.do,) for lever in environment.levers.values()]
    named = set(_name_paths(test, environment)) - set(_name_paths(system, environment))
    return sorted(path for path in named if path in tracked)


def hash_settings(environment: EnvironmentDescription) -> str:
    """Return a hash of what an environment file says about the system, as opposed to how it is measured and disturbed.

    The number of members is part of the test.
    """
    programs = _list_programs(environment)
    settings = (
        [getattr(environment, key) for key in SYSTEM_KEYS],
        sorted({encode((member.command, member.env, member.files, member.user)).decode() for member in programs}),
        [(client.command, client.env) for client in environment.clients if client.once],
        {name: (binary.build or binary.path, binary.digest) for name, binary in environment.binaries.items()},
        environment.upgrade.new if environment.upgrade else None,
    )
    return hashlib.sha256(encode(settings)).hexdigest()[:16]


def _list_programs(environment: EnvironmentDescription) -> list[MemberDescription | DependencyDescription]:
    return [*environment.members, *environment.dependencies]


def _name_paths(commands: Iterable[Iterable[str]], environment: EnvironmentDescription) -> Iterator[str]:
    """Yield each word of the commands as a path from the environment file's directory, and from the repository's root."""
    for argument in (argument for command in commands for argument in command):
        for word in (argument, *argument.split()):
            yield from (_locate(environment, word), posixpath.normpath(word))


def _locate(environment: EnvironmentDescription, path: str) -> str:
    path = expand_variables(environment, path).replace("${environment.dir}", ".")
    return posixpath.normpath(posixpath.join(posixpath.dirname(environment.path), path))


def _kind_of(path: str) -> tuple[str, str]:
    return posixpath.dirname(path), posixpath.splitext(path)[1]
