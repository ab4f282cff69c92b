"""Notes that ``pipelines init`` prints about anything that would keep the generated pipelines from running.

Missing or invalid YAML files are only mentioned, because `lint` reports the details.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from msgspec import structs

from meshkit_chaos.git import git_output
from meshkit_chaos.input_files import load_environment_if_valid
from meshkit_chaos.pipelines.generator import render_pipeline_files
from meshkit_chaos.pipelines.platforms.registry import PLATFORMS
from meshkit_chaos.pipelines.policy_fit_checks import find_policy_mismatches, read_project_policy, unrequired_clusters
from meshkit_chaos.pipelines.settings import PipelineSettings
from meshkit_chaos.pipelines.setup.repository_settings import nightly_environments
from meshkit_chaos.pipelines.setup.required_secret_variables import load_environment_secrets
from meshkit_chaos.pipelines.setup.unmet_environment_requirements import describe_unmet_needs
from meshkit_chaos.pipelines.workflow_file_parser import read_definition

_MAX_CLUSTERS_IN_GIT: Final = 20
"""The size up to which docs/operating.md recommends a history in git."""


def list_setup_notes(platform: str, settings: PipelineSettings) -> Iterator[str]:
    """Yield a sentence for each thing that the user must still set up for the pipelines, the most general first."""
    project, folder = settings.project, settings.project.folder
    if not settings.install:
        yield "no command to install meshkit-chaos was given, so every job will fail; use --install"
    branches = git_output(folder, "for-each-ref", "--format=%(refname)", "refs/heads", "refs/remotes").split()
    if branches and not any(name.endswith(f"/{settings.branch}") for name in branches):
        yield f"this repository has no branch {settings.branch}; name your protected branch with --branch"
    yield from PLATFORMS[platform].repository_notes(folder)
    for file in dict.fromkeys((*project.listed_files, project.policy_file)):
        if not file.exists():
            yield f"{file.relative_to(folder)} does not exist yet; jobs that need it will fail until you add it"
    own_steps = (folder / name for name in PLATFORMS[platform].user_templates.values())
    own_lines = (line for file in own_steps if file.is_file() for line in file.read_text(errors="replace").splitlines())
    prepared = structs.replace(settings, install=(*settings.install, *(line.partition("#")[0] for line in own_lines)))
    for name in nightly_environments(project):
        path = folder / name
        # May be an environment id.
        environment = load_environment_if_valid(path)
        if environment is not None:
            yield from describe_unmet_needs(environment, name, _with_cluster_runners(prepared, name))
        elif path.is_file():
            yield (
                f"{name} has errors, so no nightly run can use it; fix them (`meshkit-chaos lint {name}`), and generate the "
                "pipelines again"
            )
    if settings.history_in_git and len(project.clusters) > _MAX_CLUSTERS_IN_GIT:
        yield (
            f"a history in git grows quickly with more than {_MAX_CLUSTERS_IN_GIT} clusters; use PostgreSQL and S3 (`history` "
            "and `artifacts` in the project file), or at least set `keep_bundles` there"
        )
    yield from _secret_notes(platform, settings)
    yield from PLATFORMS[platform].setup_notes(settings)
    yield from _policy_notes(platform, settings)
    if project.routes:
        yield f"{PLATFORMS[platform].schedule_warning}; also run `ci watch` from another scheduler"
    elif project.routes_file.exists():
        yield f"the pipelines send no notifications; to use {project.routes_file.name}, add --routes {project.routes_file.name}"


def _with_cluster_runners(settings: PipelineSettings, environment: str) -> PipelineSettings:
    """Return the pipeline settings with ``runs_on`` set, if every cluster of an environment has its own CI runner.

    The software that hosted runners lack is then irrelevant, and is not reported.
    """
    runners = [cluster.runs_on for cluster in settings.project.clusters if cluster.environment == environment]
    return structs.replace(settings, runs_on=runners[0]) if runners and all(runners) else settings


def _secret_notes(platform: str, settings: PipelineSettings) -> Iterator[str]:
    """Yield instructions on which secrets to create, and where."""
    for cluster in settings.project.clusters:
        yield from PLATFORMS[platform].cluster_secret_notes(cluster)
    for readers, names in (
        ("the scenario runs read", () if settings.project.clusters else settings.run_secrets),
        ("the notification jobs read", settings.secrets),
        ("the history needs", settings.history_secrets),
    ):
        if names:
            yield f"{readers} {', '.join(names)}: create secrets with these names in {PLATFORMS[platform].secrets_place}"
    for name in filter(None, (settings.compare, settings.project.simulated)):
        if needed := load_environment_secrets((settings.project.folder / name,), platform):
            yield f"{name} reads {', '.join(needed)}, but pull request jobs get no secrets; use a copy with test values there"
    if settings.uses_s3:
        yield "set the CI variable AWS_REGION; for another S3 server, also AWS_ENDPOINT, and without TLS, AWS_ALLOW_HTTP=true"


def _policy_notes(platform: str, settings: PipelineSettings) -> Iterator[str]:
    """Yield a sentence for each way in which the gate policy does not fit the pipelines."""
    project = settings.project
    policy = read_project_policy(project)
    if policy is None:
        yield from (f"{message}: {hint}" for message, hint in unrequired_clusters([one.id for one in project.clusters], ()))
        return
    texts = render_pipeline_files(platform, settings)
    definitions = [read_definition(text.encode(), path=path) for path, text in texts.items() if path.endswith(".yml")]
    yield from (f"{problem.message}: {problem.hint}" for problem in find_policy_mismatches(definitions, project, policy))
    if policy.match == "digest":
        yield "the policy has `match: digest`, so your release pipeline must pass the input `digest` to the gate"
