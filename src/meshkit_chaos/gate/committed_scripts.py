"""The versions in git of the scripts with which a scenario measures the system or injects its faults."""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Final

from meshkit_chaos.gate.system_inputs import match_by_ending
from meshkit_chaos.git import git_output, read_committed_file
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.scenario.model import Scenario

_NOT_CODE: Final = ("*.md", "*.rst", "*.txt", "*.adoc", "*.yaml", "*.yml", "Makefile", "CODEOWNERS", ".*", "test_*")
"""Files that may mention a script without making the system load it."""
_HARMLESS_LINE: Final = r"^[[:space:]]*(# |//|/\*|\* |(shellcheck|shfmt|ruff|flake8|pylint|mypy|chmod) )[^;&|]*$"
"""A comment, or a command that does not run the script."""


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
    search = ("-e", "|".join(patterns), "--and", "--not", "-e", _HARMLESS_LINE)
    found = git_output(Path(), "grep", "-lzIwE", *search, commit, "--", ":(top)")
    names = (Path(name.removeprefix(f"{commit}:")) for name in found.split("\0") if name)
    code = (name for name in names if name.match("*compose*.y*ml") or not any(map(name.match, _NOT_CODE)))
    return {str(name) for name in code if not _names_only_namesakes(name, path, commit)}


def _names_only_namesakes(file: Path, script: Path, commit: str) -> bool:
    """Return whether every mention of a script's name in a file is better explained by another file with that name."""
    top = git_output(Path(), "rev-parse", "--show-toplevel")
    tracked = git_output(Path(), "ls-tree", "-rz", "--full-tree", "--name-only", commit).split("\0")
    namesakes = [name for name in tracked if name.rpartition("/")[2] == script.name]
    own, beside = (os.path.relpath(path, top) for path in (script, file.with_name(script.name)))
    text = (read_committed_file(Path(), commit, f"./{file}") or b"").decode(errors="replace")
    mentions = [word for word in re.findall(r"[\w./-]+", text) if word.rpartition("/")[2] == script.name]
    matches = (match_by_ending(word, namesakes) for word in mentions or [script.name])
    return all(found and own not in ([beside] if beside in found else found) for found in matches)


def path_beside(file: str, relative: str) -> str:
    """Resolve a path that is relative to the directory of ``file``."""
    return os.path.normpath(Path(file).parent / relative)
