"""The versions in git of the scripts with which a scenario measures the system or injects its faults."""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Final

from meshkit_chaos.gate.git_access import read_committed_file
from meshkit_chaos.git import git_output
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.scenario.model import Scenario

_NOT_CODE: Final = ("*.md", "*.rst", "*.txt", "*.adoc", "*.yaml", "*.yml", "Makefile", "CODEOWNERS", ".*", "test_*")
"""Files that may mention a script without making the system load it."""


def committed_script_digests(scenario: Scenario, environment: EnvironmentDescription, commit: str) -> dict[str, str]:
    """Return the digests of a scenario's scripts at a commit, by their paths from the environment file's directory."""
    from meshkit_chaos.environments.scenario_scripts import find_script_digests  # noqa: PLC0415  # only with a ref

    def read(path: str) -> bytes | None:
        return read_committed_file(Path(), commit, f"./{path_beside(environment.path, path)}")

    return {path: digest for path, digest in find_script_digests([scenario], environment, read).items() if digest}


def required_script_digests(
    scenario: Scenario, required: EnvironmentDescription, commit: str, *, own: EnvironmentDescription | None, build: str
) -> dict[str, str]:
    """Return the digests that a build's scripts must have. ``own`` is the build's environment file, if it has one.

    A script that the build's system may load is left out: with another commit's version, a run would not test the build.
    """
    from meshkit_chaos.environments.scenario_scripts import system_paths  # noqa: PLC0415  # only with a ref

    if not (digests := committed_script_digests(scenario, required, commit)):
        return {}
    own, build = own or required, build or commit
    named = system_paths(required) | system_paths(own)
    named |= {f"{word.replace('.', '/')}.py" for word in named}  # as in python -m
    tooling = {path_beside(own.path, path) for path in {*digests, *committed_script_digests(scenario, own, build)} - named}
    users = {path: _files_that_name(path, build) for path in tooling}
    while shared := {path for path in tooling if not users[path] <= tooling}:
        tooling -= shared
    return {path: digest for path, digest in digests.items() if path_beside(own.path, path) in tooling}


def _files_that_name(script: str, commit: str) -> set[str]:
    """Return the code and configuration files of a commit that name or import a script."""
    path = Path(script)
    patterns = [re.escape(path.name) if path.suffix else f"[^ ]*/{re.escape(path.name)}"]
    if path.suffix not in ("", ".sh", ".bash"):
        patterns.append(f"(import|from|require|require_relative|-m)([^[:alnum:]_].*)?[^[:alnum:]_]{re.escape(path.stem)}")
    found = git_output(Path(), "grep", "-lzIwE", *(f"-e{pattern}" for pattern in patterns), commit, "--", ":(top)")
    names = (Path(name.removeprefix(f"{commit}:")) for name in found.split("\0") if name)
    return {str(name) for name in names if not any(map(name.match, _NOT_CODE))}


def path_beside(file: str, relative: str) -> str:
    """Resolve a path that is relative to the directory of ``file``."""
    return os.path.normpath(Path(file).parent / relative)
