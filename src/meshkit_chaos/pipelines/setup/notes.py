"""What would keep the nights from running, said when their pipelines are written.

Takes the settings and the repository's folder; gives a sentence for each thing that is missing. Documents that are not there
or wrong are told as that and nothing more: `lint` knows them better.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from msgspec import structs

from meshkit_chaos.gate.load import load_policy
from meshkit_chaos.judge.phrases import listed
from meshkit_chaos.pipelines.platforms.table import PLATFORMS
from meshkit_chaos.pipelines.settings import PipelineSettings
from meshkit_chaos.pipelines.setup.requirements import needs
from meshkit_chaos.scenario.load import load_environment


def notes(platform: str, settings: PipelineSettings, folder: Path) -> Iterator[str]:
    """Every sentence, the most general first."""
    if not settings.install:
        yield "no command to install meshkit-chaos was given, so every job will fail; use --install, or edit chaos-setup"
    yield from PLATFORMS[platform].repository_notes(folder)
    for name in _not_there(settings, folder):
        yield f"{name} does not exist yet; jobs that need it will fail until you add it"
    for name in settings.environments:
        path = folder / name
        found = load_environment(path.read_bytes(), path=str(path)).value if path.is_file() else None  # it may be an id
        if found is not None:
            yield from needs(found, name, _on_its_runners(settings, name), folder)
        elif path.is_file():
            yield (
                f"{name} has errors, so no nightly run can use it; fix them (`meshkit-chaos lint {name}`), and generate the "
                "pipelines again"
            )
    where = PLATFORMS[platform].secrets_place
    if settings.clusters:
        yield from _of_clusters(platform, settings, folder / settings.policy)
    shared = () if settings.clusters else settings.run_secrets
    for who, names in (("the scenario runs read", shared), ("the notification jobs read", settings.secrets)):
        if names:
            yield f"{who} {', '.join(names)}: create secrets with these names in {where}"
    if settings.routes:
        if not _has_schedule(folder / settings.policy):
            yield f"{settings.policy} has no schedule for the nightly run (`nightly:`); chaos-watch will fail until you add one"
        yield f"{PLATFORMS[platform].schedule_warning}; also run `notify watch` from another scheduler"


def _on_its_runners(settings: PipelineSettings, environment: str) -> PipelineSettings:
    """What a hosted machine lacks does not matter where every cluster of an environment has a runner of its own."""
    runners = [one.runs_on for one in settings.clusters if one.environment == environment]
    return structs.replace(settings, runs_on=runners[0]) if runners and all(runners) else settings


def _of_clusters(platform: str, settings: PipelineSettings, policy: Path) -> Iterator[str]:
    for cluster in settings.clusters:
        yield from PLATFORMS[platform].cluster_secret_notes(cluster)
    loaded = load_policy(policy.read_bytes(), path=str(policy)).value if policy.is_file() else None
    required = {name for one in loaded.requirements for name in one.clusters} if loaded else set[str]()
    if others := [one.id for one in settings.clusters if one.id not in required]:
        yield f"the gate opens without a result from {listed(others)}: add them to a requirement's `clusters:`"


def _not_there(settings: PipelineSettings, folder: Path) -> list[str]:
    return [name for name in settings.documents if not (folder / name).exists()]


def _has_schedule(policy: Path) -> bool:
    """Whether the policy says when a nightly is expected; a policy that is not there yet, or wrong, is told elsewhere."""
    loaded = load_policy(policy.read_bytes(), path=str(policy)).value if policy.is_file() else None
    return loaded is None or loaded.nightly is not None
