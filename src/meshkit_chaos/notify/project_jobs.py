"""The jobs that a project runs every night, and the job to which a result belongs."""

from __future__ import annotations

import posixpath
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from meshkit_chaos.history.data_model import PastScenario
from meshkit_chaos.history.result_grouping_by_cluster import cluster_of
from meshkit_chaos.project.settings import is_file_name


class Job(NamedTuple):
    """One scenario file in one cluster or environment. A field is empty if it is unknown or does not apply."""

    cluster: str
    environment: str
    file: str

    @property
    def place(self) -> tuple[str, str]:
        """The cluster and the environment."""
        return self.cluster, self.environment


@dataclass(frozen=True, kw_only=True)
class ProjectJobs:
    """The lists in a project file. ``files`` maps each scenario file that runs nightly to the environment that it names."""

    files: Mapping[str, str] = field(default_factory=dict)
    scenarios: Mapping[str, frozenset[str]] = field(default_factory=dict)
    """By file, the ids of the scenarios that run nightly."""
    environments: tuple[str, ...] = ()
    clusters: tuple[str, ...] = ()
    cluster_files: Mapping[str, str] = field(default_factory=dict)
    directory: str = ""
    """The project file's directory, from the repository's root."""

    def job_of(self, result: PastScenario) -> Job:
        """Return a result's job, with paths spelled as in the project file."""
        context = result.context.seen_from(self.directory)
        file = _match_path(context.file, self.files)
        if cluster_of(result) and not self.environments and not self.is_misplaced_pass(result):
            return Job(cluster_of(result), "", file)
        environment = context.environment or (self.environments and context.default_environment) or self.files.get(file, "")
        if context.redeployed and environment not in self.environments:
            environment = context.redeployed.environment
        return Job("", environment and _match_path(environment, self.environments), file)

    def is_misplaced_pass(self, result: PastScenario) -> bool:
        """Return whether a pass has a cluster's label, but is known to have used another file than that cluster's."""
        context, wanted = result.context.seen_from(self.directory), self.cluster_files.get(cluster_of(result))
        if result.verdict != "pass" or not wanted or _match_path(context.file, self.files) not in self.files:
            return False
        used = (context.redeployed or context).environment or context.default_environment
        return is_file_name(used) and _match_path(used, self.cluster_files.values()) != wanted

    def scope_of(self, environment: str) -> tuple[str, ...]:
        """Return an environment followed by the other listed ones, or nothing unless it is one of several."""
        others = tuple(one for one in self.environments if one != environment)
        return (environment, *others) if others and environment in self.environments else ()

    def is_in_scope(self, environment: str, scope: Sequence[str]) -> bool:
        """Return whether an environment's results belong in a thread that recorded this value of ``scope_of``.

        If the thread's environment is no longer listed, a newly listed one takes its place, because the file may be renamed.
        """
        if not scope or environment == scope[0]:
            return True
        if (
            scope[0] in self.environments
            or environment in scope
            or (self.environments and environment not in self.environments)
        ):
            return False
        name, own, *others = map(posixpath.basename, (environment, *scope))
        return name == own or name not in others  # all files may have moved to another directory


NO_JOBS: Final = ProjectJobs()


def _match_path(recorded: str, listed: Collection[str]) -> str:
    """Return the listed path that a recorded one stands for. It may be absolute, or typed in a subdirectory."""
    path = posixpath.normpath(recorded)
    if path in listed:
        return path
    if posixpath.isabs(path):
        return max((one for one in listed if path.endswith(f"/{one}")), key=len, default=path)
    matches = [one for one in listed if f"/{one}".endswith(f"/{path.rpartition('../')[2]}")]
    return matches[0] if len(matches) == 1 else path
