"""Which of a project's environments and clusters a build must pass in, according to the project file's versions in git."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from msgspec import structs

from meshkit_chaos.gate.environment_versions import EnvironmentVersions
from meshkit_chaos.gate.policy_data_model import ListedEnvironment, ProjectEnvironments
from meshkit_chaos.git import git_output, read_committed_file
from meshkit_chaos.project.loader import load_project
from meshkit_chaos.project.settings import PROJECT_FILE, ProjectSettings, is_file_name
from meshkit_chaos.scenario.environment_kinds.registry import is_virtual


def list_environments(project: ProjectSettings) -> ProjectEnvironments:
    """Return what one version of a project file lists. The id of a running environment counts only for a cluster."""
    entries = [(one.id, one.environment) for one in project.clusters] or [("", one) for one in project.environments]
    return ProjectEnvironments(
        file=str(project.folder / PROJECT_FILE),
        scenario_files=tuple(str(project.folder / one) for one in project.scenarios),
        required=tuple(
            ListedEnvironment(cluster=cluster, path=str(project.folder / name) if is_file_name(name) else "")
            for cluster, name in entries
            if cluster or is_file_name(name)
        ),
    )


@dataclass(frozen=True, kw_only=True)
class ProjectVersions:
    """The commits that decide where a ``build`` must pass.

    ``current`` is the project at ``trunk``, the policy's own commit. ``limits`` is the commit that sets the build's limits.
    ``in_build`` returns whether the build has a file, or None if git never had that file.
    """

    current: ProjectEnvironments
    build: str
    trunk: str
    limits: str
    files: EnvironmentVersions
    in_build: Callable[[str], bool | None]

    def resolve(self) -> ProjectEnvironments:
        """Return the environments that the build must pass in, under the paths that the build has."""
        own, reviewed = self._project_at(self.build), self._project_at(self.limits)
        required, removed, newer = [], [], []
        for entry in self.current.required:
            # A release branch keeps its own file for a cluster.
            kept = next((one for one in reviewed.required if one.cluster and one.cluster == entry.cluster), None)
            path, commit = (kept.path, self.limits) if kept else (entry.path, self.trunk)
            own_path = self.files.path_at(path, commit, self.build)
            if not path or self.in_build(own_path) is not False or entry in own.required:
                required.append(structs.replace(entry, path=own_path))
            elif self._was_inherited(path, commit):
                removed.append(path)
            elif earlier := [one for one in own.required if one.cluster and one.cluster == entry.cluster]:
                required += earlier
            else:
                newer.append(entry.label)
        renamed = {one.path for one in required if one.cluster and one.cluster not in {old.cluster for old in own.required}}
        required += self._own_entries(own, reviewed, renamed=renamed - {""}, may_be_replaced=bool(newer))
        return structs.replace(
            self.current,
            scenario_files=(*self.current.scenario_files, *reviewed.scenario_files, *own.scenario_files),
            required=tuple(map(self._with_classes, dict.fromkeys(required))),
            removed=tuple(removed),
            newer=tuple(newer),
        )

    def _own_entries(
        self, own: ProjectEnvironments, reviewed: ProjectEnvironments, *, renamed: set[str], may_be_replaced: bool
    ) -> Iterator[ListedEnvironment]:
        """Yield the entries of the build's own project file that count, whether or not the policy's branch lists them.

        The build's branch added them or still requires them, or their successor may be a file that the build lacks.
        ``renamed``: the files that are already required, under a cluster id that the build does not know.
        """
        inherited = {one.label for one in self._project_at(self._merge_base(self.trunk)).required}
        clusters = {one.cluster for one in self.current.required} - {""}
        of_branch = {self.files.path_at(one.path, self.limits, self.build) for one in reviewed.required}
        for entry in own.required:
            still_listed = self.limits != self.trunk and entry.path in of_branch
            kept = (still_listed or may_be_replaced) and entry.path not in renamed
            if entry.cluster not in clusters and (entry.label not in inherited or kept):
                yield entry

    def _with_classes(self, entry: ListedEnvironment) -> ListedEnvironment:
        """Add an environment's reviewed classes, so that a build cannot exempt itself by changing its own."""
        current, reviewed, own = (
            self.files.load(self.files.path_at(entry.path, self.build, commit), commit)
            for commit in (self.trunk, self.limits, self.build)
        )
        if (reviewed := reviewed or own) is None:
            return entry
        current = current or reviewed
        classes, builds = (reviewed.class_name, current.class_name), any(one.build for one in current.binaries.values())
        return structs.replace(entry, classes=classes, simulated=is_virtual(reviewed), builds=builds)

    def _was_inherited(self, path: str, commit: str) -> bool:
        """Return whether a commit's file existed where the build left the commits that may set its limits."""
        base = self._merge_base(self.limits)
        return bool(base and git_output(Path(), "ls-tree", base, "--", self.files.path_at(path, commit, base)))

    def _merge_base(self, commit: str) -> str:
        return git_output(Path(), "merge-base", self.build, commit)

    def _project_at(self, commit: str) -> ProjectEnvironments:
        """Return what a commit's project file lists, or nothing if the file is missing or invalid."""
        if commit == self.trunk:
            return self.current
        data = read_committed_file(Path(), commit, f"./{self.current.file}") if commit else None
        project = load_project(data, path=self.current.file).value if data is not None else None
        return list_environments(project) if project is not None else ProjectEnvironments()
