"""Compare the project file with the pipelines: schedule, jobs and secrets. Every finding is a warning."""

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from meshkit_chaos.base.errors import ChaosError, Problem
from meshkit_chaos.base.formatting import format_list
from meshkit_chaos.ci.pipelines.checks.jobs import (
    HISTORY_JOB_COMMANDS,
    USER_CODE_COMMANDS,
    as_warning,
    called_file,
    calls_of,
    file_name,
    mentions,
    nested_entries,
    node_position,
    problem_at,
    runs_command,
)
from meshkit_chaos.ci.pipelines.checks.nightly import NightlyPipelines, Schedule, find_nightly_pipelines
from meshkit_chaos.ci.pipelines.checks.policy import warning_at_key
from meshkit_chaos.ci.pipelines.platforms.model import (
    PipelineDefinition,
    node_at,
    scalar_or_list,
    scalar_text,
)
from meshkit_chaos.ci.pipelines.platforms.registry import PLATFORMS
from meshkit_chaos.ci.pipelines.settings import PipelineSettings
from meshkit_chaos.ci.pipelines.setup.notes import describe_command_count
from meshkit_chaos.ci.pipelines.setup.repository import load_environment_secrets, load_route_secrets, nightly_environments
from meshkit_chaos.scenario.input_files import load_environment_if_valid
from meshkit_chaos.scenario.project.settings import PROJECT_FILE, ProjectSettings

_GENERATED_PREFIXES: Final = ("./.github/workflows/chaos-", "./.github/actions/chaos-")
_EXPLICIT_SECRETS: Final = ("github", "azure")
"""The platforms on which a job gets only the secrets that its file names."""


def find_project_mismatches(definitions: Sequence[PipelineDefinition], project: ProjectSettings) -> Iterator[Problem]:
    """Find project settings that the pipelines lack, and secrets that reach the code under test."""
    yield from _find_deleted_nightly(definitions, project)
    for platform in dict.fromkeys(one.platform for one in definitions):
        files = [one for one in definitions if one.platform == platform]
        channels, environments = _read_secrets(project, platform)
        of_history = [
            name for name in PipelineSettings(project=project, command="").history_secrets if name not in environments
        ]
        yield from _find_exposed_secrets(files, (*channels, *of_history) if platform in _EXPLICIT_SECRETS else ())
        yield from _find_incomplete_calls(files)
        yield from _find_missing_permissions(files)
        yield from _find_missing_files(files, project)
        yield from _find_missing_stage(files)
        if not project.found:
            continue
        nightly = find_nightly_pipelines(files)
        yield from _find_rejected_commands(files, project) if nightly.follows_project else ()
        differences = list(_nightly_differences(nightly, project)) if nightly.follows_project else []
        if platform in _EXPLICIT_SECRETS:
            differences += _missing_access(files, project, channels=channels, environments=environments)
        hint = f"run `meshkit-chaos pipelines init {platform} --force`"
        for key, message in differences:
            yield warning_at_key(project.folder / PROJECT_FILE, (key,), "outdated-pipeline", message, hint)


def _find_deleted_nightly(definitions: Sequence[PipelineDefinition], project: ProjectSettings) -> Iterator[Problem]:
    """Find generated pipelines whose nightly pipeline is gone without a replacement."""
    if not project.found or find_nightly_pipelines(definitions).files:
        return
    for path in (Path(one.path) for one in definitions if file_name(one.path) == "chaos-release-gate.yml"):
        if not (nightly := path.with_name("chaos-nightly.yml")).exists():
            message = f"{nightly} does not exist, and no other pipeline runs the scenarios every night"
            hint = "restore it from git, because it also records the options of `pipelines init`"
            yield warning_at_key(project.folder / PROJECT_FILE, ("schedule",), "outdated-pipeline", message, hint)


def _find_missing_stage(definitions: Sequence[PipelineDefinition]) -> Iterator[Problem]:
    """Find a GitLab stage of the generated jobs that ``stages`` does not list. GitLab then rejects every pipeline."""
    listed = {name for one in definitions for name in scalar_or_list(one.root.child("stages"))}
    chosen = [(one, node) for one in definitions if (node := node_at(one.root, ".chaos-defaults", "stage"))]
    if listed and all(scalar_text(node) not in {*listed, ".pre", ".post"} for _, node in chosen):
        for definition, node in chosen:
            message, hint = f"`stages` does not list {scalar_text(node)}", f"choose one of {format_list(sorted(listed))}"
            yield as_warning(problem_at(definition, node_position(node), "outdated-pipeline", message, hint))


def _find_missing_files(definitions: Sequence[PipelineDefinition], project: ProjectSettings) -> Iterator[Problem]:
    """Find calls of generated GitHub workflows and actions that no longer exist."""
    for definition in definitions:
        nodes = (*(job.node.child("uses") for job in definition.jobs), *(step.child("uses") for step in definition.steps()))
        for node in filter(None, nodes):
            path = scalar_text(node)
            if path.startswith(_GENERATED_PREFIXES) and project.found and not (project.folder / path).exists():
                hint = f"restore it, or run `meshkit-chaos pipelines init {definition.platform} --force`"
                yield as_warning(
                    problem_at(definition, node_position(node), "outdated-pipeline", f"{path} does not exist", hint)
                )


def _find_rejected_commands(definitions: Sequence[PipelineDefinition], project: ProjectSettings) -> Iterator[Problem]:
    """Find environments whose runs need ``--allow-commands``, if no scenario job passes that option."""
    calls = [call for one in definitions for job in one.jobs for _, call in calls_of(job, "ci run")]
    if not calls or any("--allow-commands" in call.words for call in calls):
        return
    for name in nightly_environments(project):
        path = project.folder / name
        environment = load_environment_if_valid(path)
        if environment is not None and (count := describe_command_count(environment, project)):
            message = f"the nightly runs in {name} need {count}, which the pipelines do not allow"
            hint = f"run `meshkit-chaos pipelines init {definitions[0].platform} --force --allow-commands`"
            yield warning_at_key(project.folder / PROJECT_FILE, ("environments",), "outdated-pipeline", message, hint)


def _read_secrets(project: ProjectSettings, platform: str) -> tuple[list[str], list[str]]:
    """Return the secrets of the channels and of the environments, or none if a file is invalid. ``lint`` reports that."""
    try:
        channels = load_route_secrets(project, platform) if project.routes else ()
        environments = load_environment_secrets(
            tuple(project.folder / name for name in nightly_environments(project)), platform
        )
    except ChaosError:
        return [], []
    of_clusters = [name for one in project.clusters for name in (*one.secrets, *one.secret_files)]
    return [name for name in channels if name != PLATFORMS[platform].job_token], sorted({*environments, *of_clusters})


def _find_exposed_secrets(definitions: Sequence[PipelineDefinition], secrets: Sequence[str]) -> Iterator[Problem]:
    """Find jobs that run the code under test and have a channel's secret or access to the history."""
    for definition, job in ((one, job) for one in definitions for job in one.jobs if runs_command(job, *USER_CODE_COMMANDS)):
        if trusted := [command for command in HISTORY_JOB_COMMANDS if runs_command(job, command)]:
            message = f"the code under test can read the credentials of `{trusted[0]}`, which runs in the same job"
            hint = f"move `{trusted[0]}` to a separate job with `{PLATFORMS[definition.platform].always}`"
        elif names := [name for name in (*secrets, "System.AccessToken") if mentions(definition, job, name)]:
            message, hint = f"the code under test can read {format_list(names)}", f"remove {format_list(names)} from the job"
        else:
            continue
        yield as_warning(problem_at(definition, job.position, "privileged-run", message, hint))


def _find_incomplete_calls(definitions: Sequence[PipelineDefinition]) -> Iterator[Problem]:
    """Find calls of generated workflows that do not pass on the secrets that those workflows declare."""
    declared = {
        file_name(one.path): node.keys or {}
        for one in definitions
        if (node := node_at(one.root, "on", "workflow_call", "secrets")) and file_name(one.path).startswith("chaos-")
    }
    for definition, job in ((one, job) for one in definitions for job in one.jobs):
        missing = [name for name in declared.get(file_name(called_file(job)), ()) if not node_at(job.node, "secrets", name)]
        if missing and scalar_text(job.node.child("secrets")) != "inherit":
            message, hint = (
                f"{job.id} does not pass on {format_list(missing)}",
                "list them in `secrets`, or use `secrets: inherit`",
            )
            yield as_warning(problem_at(definition, job.position, "outdated-pipeline", message, hint))


def _find_missing_permissions(definitions: Sequence[PipelineDefinition]) -> Iterator[Problem]:
    """Find calls of generated workflows that grant less than those workflows request. GitHub then rejects the whole run."""
    generated = {file_name(one.path): one for one in definitions if file_name(one.path).startswith("chaos-")}
    for definition, job in ((one, job) for one in definitions for job in one.jobs):
        called = generated.get(file_name(called_file(job)))
        node = job.node.child("permissions") or definition.root.child("permissions")
        if called is None or node is None:  # the default permissions are a repository setting
            continue
        requested = (entry for one in called.jobs for entry in nested_entries(one.node.child("permissions")))
        needed = dict(sorted((scope, level.data) for scope, level in requested if level.data in ("read", "write")))
        granted = {scope: scalar_text(node.child(scope) or node).removesuffix("-all") for scope in needed}
        if missing := [f"`{scope}: {level}`" for scope, level in needed.items() if granted[scope] not in (level, "write")]:
            message = f"{job.id} does not grant {format_list(missing)}, which {file_name(called.path)} needs"
            hint = f"give {job.id} `permissions: {{{', '.join(map(': '.join, needed.items()))}}}`"
            yield as_warning(problem_at(definition, job.position, "outdated-pipeline", message, hint))


def _nightly_differences(nightly: NightlyPipelines, project: ProjectSettings) -> Iterator[tuple[str, str]]:
    """Yield a project key and a message for each difference from the nightly pipeline."""
    path = nightly.files[0].path
    if nightly.schedules and Schedule(" ".join(project.schedule.split())) not in nightly.schedules:
        yield "schedule", f"the project's schedule is {Schedule(project.schedule)}, but {path} has {nightly.schedules[0]}"
    if not nightly.schedules and not PLATFORMS[nightly.files[0].platform].single_pipeline:
        yield "schedule", f"{path} has no schedule"
    expected = {
        "environment": set() if project.clusters else set(project.environments),
        "cluster": {one.id for one in project.clusters},
        "shard": {f"{number}/{project.shards}" for number in range(1, project.shards + 1)} - {"1/1"},
    }
    for name, wanted in expected.items():
        actual = nightly.values(name) - {"1/1"}
        if name == "environment" and not actual:
            continue  # `ci run` then uses all of them
        if missing := sorted(wanted - actual):
            yield f"{name}s", f"{path} has no job for the {name} {format_list(missing)}"
        elif extra := sorted(actual - wanted):
            yield f"{name}s", f"{path} has a job for the {name} {format_list(extra)}, which the project does not have"


def _missing_access(
    definitions: Sequence[PipelineDefinition], project: ProjectSettings, *, channels: Sequence[str], environments: Sequence[str]
) -> Iterator[tuple[str, str]]:
    """Yield a project key and a message for secrets and permissions that jobs need and do not get."""
    settings = PipelineSettings(project=project, command="")
    jobs = [(one, job) for one in definitions for job in one.jobs]
    notifying = ("ci report", "ci notify", "ci watch")
    for key, names, commands in (("history", settings.history_secrets, HISTORY_JOB_COMMANDS), ("routes", channels, notifying)):
        lacking = [
            (one.path, name)
            for one, job in jobs
            if runs_command(job, *commands)
            for name in names
            if not mentions(one, job, name)
        ]
        if lacking:
            yield key, f"{lacking[0][0]} does not pass {format_list(sorted({name for _, name in lacking}))} to its jobs"
    if find_nightly_pipelines(definitions).follows_project and (
        missing := [name for name in environments if not any(mentions(one, job, name) for one, job in jobs)]
    ):
        yield "clusters" if project.clusters else "environments", f"no job gets the secret {format_list(missing)}"
    read_only = [
        one.path
        for one, job in jobs
        if runs_command(job, *notifying, "ci gate")
        and scalar_text(node_at(job.node, "permissions", "contents")) == "read"
        and not mentions(one, job, "CHAOS_GIT_TOKEN")
    ]
    if settings.history_in_git and read_only:
        yield "history", f"the history is in git, but {read_only[0]} lacks the permission `contents: write`"
