"""Set up pipelines for a project in a subdirectory, as in a monorepo.

CI systems read pipelines only in the repository's root, and the jobs start there. The project file therefore moves to the root,
and names the project's files from there.
"""

import os
import posixpath
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

import msgspec

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.git import directory_in_repository
from meshkit_chaos.base.logs import logger
from meshkit_chaos.scenario.input_files import OVERRIDES, POLICY, SCENARIOS, TESTS, read_document
from meshkit_chaos.scenario.project.editor import set_keys
from meshkit_chaos.scenario.project.lookup import parse_project
from meshkit_chaos.scenario.project.settings import PROJECT_FILE, is_file_name

PATH_OPTIONS: Final = {
    "scenarios": "--file",
    "tests": "--tests",
    "environments": "--env",
    "simulated": "--simulated",
    "policy": "--policy",
    "routes": "--routes",
}
_PATTERN_KEYS: Final = ("inputs", "test_inputs", "stamps")


def find_repository_root(folder: Path) -> tuple[Path, str]:
    """Return the root of the git repository, and the path of ``folder`` in it. Outside a repository, ``folder`` is the root."""
    absolute = folder.resolve()
    existing = next(path for path in (absolute, *absolute.parents) if os.path.isdir(path))  # noqa: PTH112  # never raises
    inside = Path(prefix) / absolute.relative_to(existing) if (prefix := directory_in_repository(existing)) else Path()
    return (Path(os.path.relpath(absolute.parents[len(inside.parts) - 1])), inside.as_posix()) if inside.parts else (folder, "")


def find_nested_project(root: Path, inside: str, given: Mapping[str, Any]) -> str:
    """Return the subdirectory whose project moves to the root, if any. Raises UsageError if the root has another project.

    From the root, that is the only subdirectory with a project file, unless the root has scenarios of its own.
    """
    if (root / PROJECT_FILE).exists():
        listed = parse_project(root / PROJECT_FILE, read_document(root / PROJECT_FILE)).scenarios
        is_listed = "scenarios" in given or any(name.startswith(f"{inside}/") for name in listed)
        if inside and (root / inside / SCENARIOS).exists() and not is_listed:
            raise UsageError(
                f"a repository has one project, and {root / PROJECT_FILE} does not list {inside}/{SCENARIOS}",
                hint=f"add {inside}/{SCENARIOS} to `scenarios` in that file, and run this command again",
            )
        return ""
    if inside or "scenarios" in given or (root / SCENARIOS).exists() or (root / POLICY).exists():
        return inside
    nested = list(root.glob(f"*/{PROJECT_FILE}"))
    return nested[0].parent.name if len(nested) == 1 else ""


def paths_from_root(values: Mapping[str, Any], inside: str) -> dict[str, Any]:
    """Return options or project keys whose paths start at the root instead of at the subdirectory ``inside``."""

    def moved(key: str, name: str) -> str:
        is_path = name and (key != "environments" or is_file_name(name))  # an environment can also be an id
        return posixpath.normpath(posixpath.join(inside, name)) if inside and is_path else name

    paths = {key: value for key, value in values.items() if key in (*PATH_OPTIONS, *_PATTERN_KEYS, "clusters", "compare")}
    return dict(values) | {
        key: moved(key, value) if isinstance(value, str) else tuple(moved(key, name) for name in value)
        for key, value in paths.items()
    }


def project_from_root(folder: Path, text: str, inside: str) -> str:
    """Return the text of the project file in ``folder``, the subdirectory ``inside``, as it must be in the root."""
    project = parse_project(folder / PROJECT_FILE, text.encode())
    values = {key: getattr(project, key) for key in (*PATH_OPTIONS, *_PATTERN_KEYS)}
    values |= {"policy": project.policy or POLICY, "tests": project.tests or (TESTS,) * (folder / TESTS).exists()}
    values = {key: value if isinstance(value, str) else list(value) for key, value in paths_from_root(values, inside).items()}
    environments = paths_from_root({"environments": [cluster.environment for cluster in project.clusters]}, inside)
    clusters = [
        msgspec.structs.replace(cluster, environment=environment)
        for cluster, environment in zip(project.clusters, environments["environments"], strict=True)
    ]
    return set_keys(text, {**values, "clusters": msgspec.json.decode(msgspec.json.encode(clusters))})


def remove_nested_project(root: Path, nested: str) -> None:
    """Finish the move, once the root has its project file. The overrides belong next to that file."""
    if (old := root / nested / PROJECT_FILE).exists():
        old.unlink()
        logger.warning(f"note: CI jobs start in the repository's root, so {nested}/{PROJECT_FILE} was moved there")
    if (overrides := root / nested / OVERRIDES).exists() and not (root / OVERRIDES).exists():
        overrides.rename(root / OVERRIDES)
        logger.warning(f"note: {nested}/{OVERRIDES} was moved to the repository's root")
