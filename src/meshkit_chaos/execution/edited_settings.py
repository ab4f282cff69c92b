"""Finds uncommitted settings among a test's own files: in the environment file, and in configuration files beside it.

A CI job may fill in those files before it runs. Anywhere else, an edit is a developer's work that the commit does not have.
"""

from __future__ import annotations

import os
import re
from itertools import chain
from pathlib import Path
from typing import Final

from meshkit_chaos.commit_builds.outside_inputs import read_small_text
from meshkit_chaos.commit_builds.version_stamps import has_only_stamps
from meshkit_chaos.gate.environment_file_diff import changed_settings, without_run_options
from meshkit_chaos.gate.environment_versions import EnvironmentVersions, base_files_at
from meshkit_chaos.git import git_output
from meshkit_chaos.logs import logger
from meshkit_chaos.scenario.binary_references import expand_variables, launch_texts
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.registry import is_deployed, is_virtual
from meshkit_chaos.text_formatting import format_list

_OWN_FORMAT: Final = re.compile(r"(?m)^[^\w\n]*version\W+1\b(?!\.)")
"""The key that every YAML file of meshkit-chaos has."""


def find_edited_environment_files(environment: EnvironmentDescription, tree: str) -> tuple[str, ...]:
    """Return an environment's edited files, from the repository's root, if they configure the system unlike a tree's."""
    path = os.path.relpath(environment.path or ".")
    if not (is_deployed(environment) or is_virtual(environment)) or not (own := EnvironmentVersions().load(path, tree)):
        return ()
    ran = without_run_options(environment, own)
    if not changed_settings(own, ran) and (own.kind, own.settings) == (ran.kind, ran.settings):
        return ()
    root = Path(git_output(Path(), "rev-parse", "--show-toplevel")).resolve()
    names = (os.path.relpath(Path(file).resolve(), root) for file in (path, *base_files_at(path, tree)))
    return tuple(name for name in names if not has_only_stamps(root, name, tree))


def is_configuration(file: Path, environment: EnvironmentDescription, *, is_among_source: bool) -> bool:
    """Return whether a file beside the environment file configures the members rather than the test.

    That is so if their settings name the file. Among the source, it is also so for any YAML file of another program.
    """
    texts = chain(
        environment.env.values(), *map(launch_texts, environment.members), *map(launch_texts, environment.dependencies)
    )
    name = re.compile(rf"/{re.escape(file.name)}(?![\w.-])")
    if any(name.search(expand_variables(environment, text)) for text in texts):
        return True
    return is_among_source and file.exists() and not _OWN_FORMAT.search(read_small_text(file))


def warn_about_settings(edited: tuple[str, ...]) -> tuple[str, ...]:
    """Warn if there are files with uncommitted settings, and return them."""
    if edited:
        logger.warning(
            f"warning: the settings in {format_list(map(repr, edited))} are not committed, so a pass will not count for the "
            "gate (unless you are following its advice), and a failure will block the commit; commit the settings, or omit "
            "`--subject commit=…` to experiment"
        )
    return edited
