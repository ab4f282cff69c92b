"""Complete the pipeline settings with what the repository's files require: secrets, Git LFS, submodules and tags."""

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from msgspec import Struct, structs

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.git import git_output
from meshkit_chaos.ci.needs import list_project_needs
from meshkit_chaos.ci.pipelines.platforms.interface import CiPlatform
from meshkit_chaos.ci.pipelines.platforms.registry import PLATFORMS
from meshkit_chaos.ci.pipelines.settings import PipelineSettings, validate_settings
from meshkit_chaos.environments.needs import privileges_of
from meshkit_chaos.notify.routes.loader import load_routing
from meshkit_chaos.scenario.environment.model import EnvironmentDescription, SecretSource
from meshkit_chaos.scenario.environment.settings import SecretRef
from meshkit_chaos.scenario.environment_kinds.registry import is_deployed, is_virtual
from meshkit_chaos.scenario.input_files import (
    build_document_error,
    load_environment_if_valid,
    load_scenarios_alone,
    parse_scenarios,
    read_document,
)
from meshkit_chaos.scenario.project.settings import Cluster, ProjectSettings, is_file_name


def load_route_secrets(project: ProjectSettings, platform: str) -> tuple[str, ...]:
    """Return the secret variables that the project's notification channels read."""
    path = project.routes_file
    data = read_document(path)
    loaded = load_routing(data, path=str(path), project=project.name)
    if loaded.value is None:
        raise build_document_error(loaded.problems, {str(path): data})
    names = loaded.value.variables()
    _check_secret_names(names, path, platform)
    return names


def load_environment_secrets(paths: tuple[Path, ...], platform: str) -> tuple[str, ...]:
    """Return the secret variables that these environment files read, skipping missing and invalid files."""
    found: dict[str, None] = {}
    for path in paths:
        environment = load_environment_if_valid(path)
        if environment is not None:
            names = tuple(reference.env for reference in _find_secret_references(environment) if reference.env)
            _check_secret_names(names, path, platform)
            found |= dict.fromkeys(names)
    return tuple(found)


def find_secret_files(environment: EnvironmentDescription) -> tuple[str, ...]:
    """Return the files that an environment reads secrets from."""
    return tuple(dict.fromkeys(reference.file for reference in _find_secret_references(environment) if reference.file))


def _check_secret_names(names: tuple[str, ...], path: Path | str, platform: str) -> None:
    """Raise UsageError if the CI platform does not allow one of these secret names from the file ``path``."""
    for name in names:
        if hint := PLATFORMS[platform].secret_name_problem(name):
            raise UsageError(f"{path}: {name} cannot be a secret on {PLATFORMS[platform].title}", hint=hint)


def _find_secret_references(value: object) -> Iterator[SecretRef | SecretSource]:
    """Yield all secret references that are nested in a value."""
    match value:
        case SecretRef() | SecretSource():
            yield value
        case Struct():
            for child in structs.astuple(value):
                yield from _find_secret_references(child)
        case dict():
            for child in value.values():
                yield from _find_secret_references(child)
        case tuple():
            for child in value:
                yield from _find_secret_references(child)
        case _:
            pass


def build_settings(platform: CiPlatform, project: ProjectSettings, options: Mapping[str, Any]) -> PipelineSettings:
    """Return validated settings. ``options`` are the fields that come from the command line. Raises UsageError."""
    folder, environments = project.folder, nightly_environments(project)
    if not environments:
        hint = "add --env FILE for each environment, use --matrix, or fix the errors that `meshkit-chaos lint` reports"
        raise UsageError("no environment was specified, and no valid scenario file names one", hint=hint)
    clusters = tuple(_with_environment_secrets(cluster, project, platform) for cluster in project.clusters)
    run_secrets = (
        tuple(dict.fromkeys(name for cluster in clusters for name in cluster.secrets))
        if clusters
        else load_environment_secrets(tuple(folder / name for name in environments), platform.name)
    )
    channels = load_route_secrets(project, platform.name) if project.routes else ()
    for file in filter(Path.is_file, (folder / name for name in project.scenarios)):
        load_scenarios_alone(file)  # the needs of an invalid file are unknown, and its jobs would lose their privileges
    nightly, compared = project.all_environments or ("",), list(filter(None, [options.get("compare")]))
    needs = {name: tuple(list_project_needs(project, [name])) for name in (*nightly, *compared)}
    tagged = {name: tuple(list_project_needs(project, [name], project.tags)) for name in nightly if project.tags}
    settings = PipelineSettings(
        project=structs.replace(project, clusters=clusters),
        secrets=tuple(name for name in channels if name != platform.job_token),
        tickets=platform.job_token in channels,
        run_secrets=run_secrets,
        lfs=bool(git_output(folder, "grep", "--untracked", "-l", "filter=lfs", "--", ":(glob)**/.gitattributes")),
        needs_tags=any(_upgrades_from_release(folder / name) for name in environments),
        has_running_system=any(_is_running(folder, name) for name in environments),
        privileges=privileges_of(need for name in nightly for need in needs[name]),
        compare_privileges=privileges_of(need for name in compared for need in needs[name]),
        needs=tuple(needs.items()),
        tagged_needs=tuple(tagged.items()),
        submodules=(folder / ".gitmodules").is_file(),
        **(_follow_up_schedules(project.schedule) | {name: value for name, value in options.items() if value}),
    )
    _check_secret_names(
        (*settings.install_secrets, *settings.login_secrets), "--install-secret and --login-secret", platform.name
    )
    if platform.job_token in settings.install_secrets:
        hint = "create a secret with a token that can read the package or its repository"
        raise UsageError(f"--install-secret {platform.job_token}: in some jobs, that token may write", hint=hint)
    _check_platform_support(platform, settings)
    _check_separate_secrets(settings)
    return validate_settings(settings)


def _upgrades_from_release(path: Path) -> bool:
    environment = load_environment_if_valid(path)
    return bool(environment and environment.upgrade and environment.upgrade.old.release)


def _is_running(folder: Path, name: str) -> bool:
    environment = load_environment_if_valid(folder / name)
    return not (is_deployed(environment) or is_virtual(environment)) if environment else not is_file_name(name)


def _follow_up_schedules(schedule: str) -> dict[str, Any]:
    """Return daily schedules for the recovery and the watch, 3.5 and 6.5 hours after a nightly run with a fixed time."""
    minute, hour = schedule.split()[:2]
    if not (minute.isdecimal() and hour.isdecimal()):
        return {}
    times = {name: int(hour) * 60 + int(minute) + delay for name, delay in (("recover_cron", 210), ("watch_cron", 390))}
    return {name: f"{minutes % 60} {minutes // 60 % 24} * * *" for name, minutes in times.items()}


def nightly_environments(project: ProjectSettings) -> tuple[str, ...]:
    """Return the project's environments, or else those that its valid scenario files name."""
    if project.all_environments:
        return project.all_environments
    existing = {name: path for name in project.scenarios if (path := project.folder / name).is_file()}
    files = {name: parse_scenarios(read_document(path), path=str(path)).value for name, path in existing.items()}
    return tuple(
        dict.fromkeys(str(Path(name).parent / file.environment) for name, file in files.items() if file and file.environment)
    )


def _with_environment_secrets(cluster: Cluster, project: ProjectSettings, platform: CiPlatform) -> Cluster:
    """Return a cluster that also has the secrets that its environment file reads."""
    files = {name for one in project.clusters for name in one.secret_files}
    read = (
        name for name in load_environment_secrets((project.folder / cluster.environment,), platform.name) if name not in files
    )
    return structs.replace(cluster, secrets=tuple(dict.fromkeys((*read, *cluster.secrets))))


def _check_platform_support(platform: CiPlatform, settings: PipelineSettings) -> None:
    """Raise UsageError if the platform has no comparison, or allows fewer runner labels."""
    if settings.compare and not platform.comparison_templates:
        hint = "call `meshkit-chaos ci compare` in a job of your own"
        raise UsageError(f"--compare is not supported on {platform.title}", hint=hint)
    runners = {"--runs-on": settings.runs_on, "--history-runs-on": settings.history_runs_on}
    runners |= {f"`runs_on` of the cluster {cluster.id}": cluster.runs_on for cluster in settings.project.clusters}
    for where, labels in runners.items():
        if len(labels) > 1 and platform.single_runner_hint:
            raise UsageError(f"{where} was given more than once", hint=platform.single_runner_hint)


def _check_separate_secrets(settings: PipelineSettings) -> None:
    """Raise UsageError if the scenario jobs would get a secret that writes to the history. Clusters have their own values."""
    trusted = ("CHAOS_GIT_TOKEN", *settings.history_secrets, *settings.secrets)
    if given := [name for name in (*settings.install_secrets, *settings.login_secrets) if name in trusted]:
        raise UsageError(
            f"{given[0]} is a secret of the history or of a channel, so the jobs that run your code must not get it",
            hint="create another secret for installing and logging in",
        )
    shared = [name for name in settings.run_secrets if name in settings.history_secrets]
    if shared and not settings.project.clusters:
        raise UsageError(
            f"an environment file reads {shared[0]}, so the code under test would get write access to the history",
            hint="use another variable in the environment file",
        )
