"""Provides this repository's own pipeline files and the files that are generated for users."""

from collections.abc import Mapping
from functools import cache
from types import MappingProxyType
from typing import Any

import yaml
from msgspec import structs

from meshkit_chaos.ci.pipelines.generator import render_pipeline_files
from meshkit_chaos.ci.pipelines.platforms.registry import PLATFORMS
from meshkit_chaos.ci.pipelines.settings import PipelineSettings, validate_settings
from meshkit_chaos.scenario.project.settings import Cluster, ProjectSettings
from tests.support.paths import ROOT

COMPOSITE_ACTION = "action.yml"

INSTALL = f"python -m pip install 'meshkit-chaos @ git+https://forge.example/mesh/chaos@{'5' * 40}'"


def with_changes(settings, **changes):
    """Return the settings with changes to their own fields and to those of their project."""
    of_project = {name: changes.pop(name) for name in list(changes) if name in ProjectSettings.__struct_fields__}
    return validate_settings(structs.replace(settings, project=structs.replace(settings.project, **of_project), **changes))


PLAIN_SETTINGS = PipelineSettings(project=ProjectSettings(), command="meshkit-chaos pipelines init", install=(INSTALL,))
FULL_SETTINGS = with_changes(
    PLAIN_SETTINGS,
    environments=("etcd-lab.yaml", "staging/mesh.yaml"),
    tags=("smoke",),
    shards=3,
    simulated="simulated-mesh.yaml",
    native=True,
    routes="chaos-notify.yaml",
    secrets=("SLACK_TOKEN", "MAIL_PASSWORD"),
    tickets=True,
    run_secrets=("MESH_TOKEN",),
    allow_commands=True,
    pages=True,
)
PRIVILEGED_SETTINGS = with_changes(
    FULL_SETTINGS,
    privileges=frozenset(("namespaces", "cgroup", "root", "docker")),
    compare_privileges=frozenset(("namespaces", "cgroup")),
    install_secrets=("INDEX_TOKEN",),
    login_secrets=("REGISTRY_TOKEN",),
    oidc=True,
)
CLUSTER_SETTINGS = with_changes(
    FULL_SETTINGS,
    shards=1,
    has_running_system=True,
    environments=(),
    history="postgresql://chaos@db.example/chaos",
    artifacts="s3://bucket/chaos",
    clusters=(
        Cluster(id="eu-1", environment="staging/mesh.yaml", runs_on=("self-hosted",), secret_files=("KUBECONFIG",)),
        Cluster(id="us-1", environment="staging/mesh.yaml", secrets=("MESH_TOKEN",), secret_files=("KUBECONFIG", "CA")),
        Cluster(id="lab", environment="etcd-lab.yaml"),
    ),
)


def render_pipelines(platform, settings=FULL_SETTINGS):
    """Return one platform's pipeline files, without the pinned dependencies."""
    return {place: text for place, text in render_pipeline_files(platform, settings).items() if place.endswith(".yml")}


@cache
def render_user_pipelines(settings: PipelineSettings = FULL_SETTINGS) -> Mapping[str, str]:
    """Return the files that `pipelines init` writes for every platform, by default with all options enabled."""
    return MappingProxyType(
        {place: text for platform in PLATFORMS for place, text in render_pipelines(platform, settings).items()}
    )


def read_own_pipelines() -> dict[str, str]:
    """This repository's own GitHub and Azure pipelines, and its composite action."""
    places = [place for platform in ("github", "azure") for place in render_pipelines(platform)]
    return {place: (ROOT / place).read_text(encoding="utf-8") for place in (*places, COMPOSITE_ACTION)}


def parse_pipeline_yaml(text: str) -> Any:
    """Parse a pipeline file with the C loader, which is ten times faster than the Python one."""
    return yaml.load(text, yaml.CSafeLoader)
