"""Read the jobs of a project from its project file and scenario files."""

from __future__ import annotations

import posixpath
from pathlib import Path

from meshkit_chaos.campaign.scenario_selection import select_scenarios
from meshkit_chaos.errors import ChaosError
from meshkit_chaos.gate.commit_name_resolution import full_hash
from meshkit_chaos.git import directory_in_repository, read_committed_file
from meshkit_chaos.input_files import SCENARIOS, read_document
from meshkit_chaos.notify.project_jobs import NO_JOBS, ProjectJobs
from meshkit_chaos.project.lookup import find_project, project_or_defaults
from meshkit_chaos.project.settings import ProjectSettings, is_file_name
from meshkit_chaos.scenario.yaml_file_loaders import load_scenarios


def load_project_jobs(commit: str) -> ProjectJobs:
    """Return the jobs that a tested commit lists, because a release branch may run other jobs than the default branch.

    The working tree is read if it is a checkout of that commit, or if the commit's project file cannot be read.
    """
    project = project_or_defaults()
    if not project.found:
        return NO_JOBS
    ref = full_hash(commit, Path())
    if not ref or ref == full_hash("HEAD", Path()):
        return _list_jobs(project, None)
    try:
        tested = find_project(Path(), ref)
        return _list_jobs(tested, ref) if tested.found else NO_JOBS
    except ChaosError:
        return _list_jobs(project, None)


def _list_jobs(project: ProjectSettings, ref: str | None) -> ProjectJobs:
    """Return a project's jobs. A listed file that does not load still counts, because its results are missing."""
    files: dict[str, str] = {}
    scenarios: dict[str, frozenset[str]] = {}
    for name in map(posixpath.normpath, project.scenarios):
        data = _read(project.folder, name, ref)
        loaded = load_scenarios(data, path=name).value if data else None
        if loaded is None:
            if data or project.scenarios != (SCENARIOS,):
                files[name] = ""
        elif selected := select_scenarios(loaded.scenarios, patterns=(), tags=project.tags):
            scenarios[name] = frozenset(one.id for one in selected)
            files[name] = posixpath.join(posixpath.dirname(name), loaded.environment) if loaded.environment else ""
    return ProjectJobs(
        files=files,
        scenarios=scenarios,
        environments=tuple(map(posixpath.normpath, project.environments)),
        clusters=tuple(one.id for one in project.clusters),
        cluster_files={
            one.id: posixpath.normpath(one.environment) for one in project.clusters if is_file_name(one.environment)
        },
        directory=directory_in_repository(project.folder),
    )


def _read(folder: Path, name: str, ref: str | None) -> bytes | None:
    """Return a file's content at a commit or in the working tree, or None if it cannot be read."""
    try:
        return read_committed_file(folder, ref, f"./{name}") if ref else read_document(folder / name)
    except ChaosError:
        return None
