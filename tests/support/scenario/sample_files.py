"""Loads the files in ``good`` and ``bad`` with the environment and scenarios that they refer to."""

from pathlib import Path
from typing import Any

from meshkit_chaos.environments.feasibility import find_static_rejections
from meshkit_chaos.environments.sampling.scrape.parser import MetricFilter, parse_page
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.lint.exported_series import ExportedSeries
from meshkit_chaos.scenario.loading import LoadResult, load_environment, load_scenarios
from meshkit_chaos.scenario.testing.loading import load_tests
from tests.support.paths import ROOT, SUPPORT

SAMPLES = SUPPORT / "scenario"
DEMO = ROOT / "src/meshkit_chaos/demo"
MESH = """version: 1
indicators: {shards: {promql: sum(mesh_shards_owned), good: "== 12"}}
scenarios:
  - id: leader-killed
    title: Shards move
    steady_state: {for: 2s, indicators: [shards]}
    steps: [{fault: kill, target: {count: 1}, hold: 5s}]
    objectives: [{converge: shards, within: 5s}]
"""


def load_lab_environment() -> EnvironmentDescription:
    loaded = load_environment((DEMO / "etcd-lab.yaml").read_bytes(), path="etcd-lab.yaml")
    assert loaded.value is not None
    return loaded.value


def load(file: Path, environment: EnvironmentDescription | None) -> LoadResult[Any]:
    if file.name.endswith("-tests.yaml"):
        about = load_scenarios(
            (DEMO / "chaos-scenarios.yaml").read_bytes(), path="x.yaml", environment=load_lab_environment()
        ).value
        if b"mesh-scenarios.yaml" in file.read_bytes():
            about = load_scenarios(MESH.encode(), path="mesh-scenarios.yaml").value
        return load_tests(file.read_bytes(), path=file.name, scenarios=about, environment=environment or load_lab_environment())
    if file.name.endswith("-environment.yaml"):
        return load_environment(file.read_bytes(), path=file.name)
    page = file.with_suffix(".prom")
    exported = None
    if page.exists():
        parsed = parse_page(page.read_bytes(), MetricFilter(None))
        exported = ExportedSeries.from_labels((labels for labels, _ in parsed.samples), where=page.name)
    rejections = find_static_rejections if file.name.startswith("mc134") else None
    return load_scenarios(
        file.read_bytes(), path=file.name, environment=environment, exported=exported, find_rejections=rejections
    )
