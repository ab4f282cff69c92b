"""The environments and clusters that a project file lists."""

from meshkit_chaos.gate.policy.model import ProjectEnvironments
from meshkit_chaos.gate.policy.required import Place
from meshkit_chaos.scenario.project.settings import PROJECT_FILE, ProjectSettings, is_file_name


def list_environments(project: ProjectSettings) -> ProjectEnvironments:
    """Return what one version of a project file lists. The id of a running environment counts only for a cluster."""
    entries = [(one.id, one.environment) for one in project.clusters] or [("", one) for one in project.environments]
    return ProjectEnvironments(
        file=str(project.folder / PROJECT_FILE),
        scenario_files=tuple(str(project.folder / one) for one in project.scenarios),
        required=tuple(
            Place(cluster=cluster, path=str(project.folder / name) if is_file_name(name) else "")
            for cluster, name in entries
            if cluster or is_file_name(name)
        ),
    )
