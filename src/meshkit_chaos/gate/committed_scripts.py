"""The versions in git of the scripts with which a scenario measures the system or injects its faults."""

from __future__ import annotations

import os
from pathlib import Path

from meshkit_chaos.gate.git_access import read_committed_file
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.scenario.model import Scenario


def committed_script_digests(scenario: Scenario, environment: EnvironmentDescription | None, commit: str) -> dict[str, str]:
    """Return the digests of a scenario's scripts at a commit, by their paths from the environment file's directory.

    A script that also starts the system is left out, because it belongs to the build under test.
    """
    from meshkit_chaos.environments.scenario_scripts import script_candidates, script_digest, system_paths  # noqa: PLC0415  # only with a ref

    if environment is None:
        return {}
    digests = {}
    for path in sorted(set(script_candidates(scenario, environment)) - system_paths(environment)):
        content = read_committed_file(Path(), commit, f"./{path_beside(environment.path, path)}")
        if content is not None and (digest := script_digest(path, content)):
            digests[path] = digest
    return digests


def path_beside(file: str, relative: str) -> str:
    """Resolve a path that is relative to the directory of ``file``."""
    return os.path.normpath(Path(file).parent / relative)
