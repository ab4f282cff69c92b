"""Provides this repository's own pipeline files and the files that are generated for users."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from pathlib import Path
from types import MappingProxyType
from typing import Any

import yaml
from msgspec import structs

from meshkit_chaos.pipelines.generator import render_pipeline_files
from meshkit_chaos.pipelines.platforms.registry import PLATFORMS
from meshkit_chaos.pipelines.settings import Cluster, PipelineSettings, validate_settings

ROOT = Path(__file__).resolve().parents[2]
COMPOSITE_ACTION = "action.yml"

FULL_SETTINGS = validate_settings(
    PipelineSettings(
        file="chaos-scenarios.yaml",
        environments=("etcd-lab.yaml", "staging/mesh.yaml"),
        install=(f"python -m pip install 'meshkit-chaos @ git+https://forge.example/mesh/chaos@{'5' * 40}'",),
        command="meshkit-chaos pipelines init",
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
)
CLUSTER_SETTINGS = structs.replace(
    FULL_SETTINGS,
    shards=1,
    clusters=(
        Cluster(id="eu-1", environment="staging/mesh.yaml", runs_on=("self-hosted",), secret_files=("KUBECONFIG",)),
        Cluster(id="us-1", environment="staging/mesh.yaml", secrets=("MESH_TOKEN",), secret_files=("KUBECONFIG", "CA")),
        Cluster(id="lab", environment="etcd-lab.yaml"),
    ),
)


@cache
def render_user_pipelines(settings: PipelineSettings = FULL_SETTINGS) -> Mapping[str, str]:
    """Return the files that `pipelines init` writes for every platform, by default with all options enabled."""
    return MappingProxyType(
        {place: text for platform in PLATFORMS for place, text in render_pipeline_files(platform, settings).items()}
    )


def read_own_pipelines() -> dict[str, str]:
    """This repository's own GitHub and Azure pipelines, and its composite action."""
    places = [place for platform in ("github", "azure") for place in render_pipeline_files(platform, FULL_SETTINGS)]
    return {place: (ROOT / place).read_text(encoding="utf-8") for place in (*places, COMPOSITE_ACTION)}


def parse_pipeline_yaml(text: str) -> Any:
    """Parse a pipeline file with the C loader, which is ten times faster than the Python one."""
    return yaml.load(text, yaml.CSafeLoader)
