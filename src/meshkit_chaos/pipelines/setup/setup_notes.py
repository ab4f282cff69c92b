"""Notes that ``pipelines init`` prints about anything that would keep the generated pipelines from running.

Missing or invalid YAML files are only mentioned, because `lint` reports the details.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from msgspec import structs

from meshkit_chaos.gate.policy_loader import load_policy
from meshkit_chaos.pipelines.platforms.registry import PLATFORMS
from meshkit_chaos.pipelines.settings import PipelineSettings
from meshkit_chaos.pipelines.setup.unmet_environment_requirements import describe_unmet_needs
from meshkit_chaos.scenario.yaml_file_loaders import load_environment
from meshkit_chaos.text_formatting import format_list


def list_setup_notes(platform: str, settings: PipelineSettings, folder: Path) -> Iterator[str]:
    """Yield a sentence for each thing that the user must still set up for the pipelines, the most general first."""
    if not settings.install:
        yield "no command to install meshkit-chaos was given, so every job will fail; use --install, or edit chaos-setup"
    yield from PLATFORMS[platform].repository_notes(folder)
    for name in _missing_files(settings, folder):
        yield f"{name} does not exist yet; jobs that need it will fail until you add it"
    for name in settings.environments:
        path = folder / name
        # May be an environment id.
        environment = load_environment(path.read_bytes(), path=str(path)).value if path.is_file() else None
        if environment is not None:
            yield from describe_unmet_needs(environment, name, _with_cluster_runners(settings, name), folder)
        elif path.is_file():
            yield (
                f"{name} has errors, so no nightly run can use it; fix them (`meshkit-chaos lint {name}`), and generate the "
                "pipelines again"
            )
    where = PLATFORMS[platform].secrets_place
    if settings.clusters:
        yield from _cluster_notes(platform, settings, folder / settings.policy)
    shared = () if settings.clusters else settings.run_secrets
    for readers, names in (("the scenario runs read", shared), ("the notification jobs read", settings.secrets)):
        if names:
            yield f"{readers} {', '.join(names)}: create secrets with these names in {where}"
    if settings.routes:
        if not _has_schedule(folder / settings.policy):
            yield f"{settings.policy} has no schedule for the nightly run (`nightly:`); chaos-watch will fail until you add one"
        yield f"{PLATFORMS[platform].schedule_warning}; also run `notify watch` from another scheduler"


def _with_cluster_runners(settings: PipelineSettings, environment: str) -> PipelineSettings:
    """Return the pipeline settings with ``runs_on`` set, if every cluster of an environment has its own CI runner.

    The software that hosted runners lack is then irrelevant, and is not reported.
    """
    runners = [cluster.runs_on for cluster in settings.clusters if cluster.environment == environment]
    return structs.replace(settings, runs_on=runners[0]) if runners and all(runners) else settings


def _cluster_notes(platform: str, settings: PipelineSettings, policy: Path) -> Iterator[str]:
    """Yield setup instructions for the clusters in a CI matrix.

    They explain where to create each cluster's secrets, and name the clusters whose results the gate policy does not require.
    """
    for cluster in settings.clusters:
        yield from PLATFORMS[platform].cluster_secret_notes(cluster)
    loaded = load_policy(policy.read_bytes(), path=str(policy)).value if policy.is_file() else None
    required = {name for one in loaded.requirements for name in one.clusters} if loaded else set[str]()
    if others := [one.id for one in settings.clusters if one.id not in required]:
        yield f"the gate opens without a result from {format_list(others)}: add them to a requirement's `clusters:`"


def _missing_files(settings: PipelineSettings, folder: Path) -> list[str]:
    """Return the YAML files that the pipelines read but that do not exist in ``folder``."""
    return [name for name in settings.documents if not (folder / name).exists()]


def _has_schedule(policy: Path) -> bool:
    """Return whether a release gate policy file defines a schedule for the nightly run.

    A missing or invalid policy counts as having one, because it is reported elsewhere.
    """
    loaded = load_policy(policy.read_bytes(), path=str(policy)).value if policy.is_file() else None
    return loaded is None or loaded.nightly is not None
