"""Tests for the sample YAML files: those in good/ load, and those in bad/ give exactly their golden output."""

from pathlib import Path
from typing import Any

import msgspec
import pytest

from golden_files import check_golden
from meshkit_chaos.environments.feasibility import find_static_rejections
from meshkit_chaos.environments.sampling.scrape.parser import MetricFilter, parse_page
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.lint.exported_series import ExportedSeries
from meshkit_chaos.scenario.loading import LoadResult, load_environment, load_scenarios
from meshkit_chaos.scenario.testing.loading import load_tests
from meshkit_chaos.scenario.yaml.problem_formatting import render_problems
from meshkit_chaos.scenario.yaml.rules import RULES
from meshkit_chaos.slo.json_codec import decode, encode

HERE = Path(__file__).parent
DEMO = HERE.parents[1] / "src" / "meshkit_chaos" / "demo"
GOOD = sorted((HERE / "good").glob("*.yaml"))
MESH = """version: 1
indicators: {shards: {promql: sum(mesh_shards_owned), good: "== 12"}}
scenarios:
  - id: leader-killed
    title: Shards move
    steady_state: {for: 2s, indicators: [shards]}
    steps: [{fault: kill, target: {count: 1}, hold: 5s}]
    objectives: [{converge: shards, within: 5s}]
"""
BAD = sorted((HERE / "bad").glob("*.yaml"))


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


def environment_of(file: Path) -> EnvironmentDescription | None:
    beside = file.with_name(file.name.replace("-scenarios", "-environment"))
    return load_environment(beside.read_bytes(), path=beside.name).value if beside != file and beside.exists() else None


@pytest.mark.parametrize("file", GOOD, ids=lambda file: file.stem)
def test_good_file_loads_without_problems(file: Path) -> None:
    """A good file loads to a value without any error or warning."""
    loaded = load(file, environment_of(file))
    assert render_problems(loaded.problems, {file.name: file.read_bytes()}) == ""
    assert loaded.value is not None


@pytest.mark.parametrize("file", [file for file in GOOD if not file.stem.endswith("-tests")], ids=lambda file: file.stem)
def test_loaded_file_round_trips_through_the_journal(file: Path) -> None:
    """A loaded value can be written to a journal and read back unchanged."""
    value = load(file, environment_of(file)).value
    assert decode(encode(value), type(value)) == value
    assert encode(decode(encode(value), type(value))) == encode(value)


@pytest.mark.parametrize("file", BAD, ids=lambda file: file.stem)
def test_bad_file_gives_its_golden_problems(file: Path) -> None:
    """A bad file gives the problems in its golden file, with line, column, caret and hint."""
    loaded = load(file, load_lab_environment())
    check_golden(file.with_suffix(".txt"), render_problems(loaded.problems, {file.name: file.read_bytes()}))
    warned = "warning" in file.name
    assert (loaded.value is not None) == warned
    rule = file.name.split("-")[0].upper()
    assert rule == "MANY" or rule in {problem.rule for problem in loaded.problems}


def test_every_rule_is_triggered_by_a_sample_file() -> None:
    """Each rule has a bad file here or among the gate's, and no file triggers a rule that is not in the table."""
    reported = {problem.rule for file in BAD for problem in load(file, load_lab_environment()).problems}
    assert reported == {rule for rule in RULES if not rule.startswith(("MC3", "MC4"))} - {"MC143"}  # see tests/plugins


def test_the_demo_loads_in_its_environment() -> None:
    """The demo's four scenarios load in the lab without a warning."""
    data = (DEMO / "chaos-scenarios.yaml").read_bytes()
    loaded = load_scenarios(data, path="chaos-scenarios.yaml", environment=load_lab_environment())
    assert loaded.problems == ()
    assert loaded.value is not None
    ids = [scenario.id for scenario in loaded.value.scenarios]
    assert ids == ["leader-killed", "leader-paused", "majority-killed", "leader-back-in-half-a-second"]
    assert loaded.value.environment == "etcd-lab.yaml"


def test_loading_is_repeatable() -> None:
    """The same bytes give the same value."""
    data = (DEMO / "chaos-scenarios.yaml").read_bytes()
    first, second = (load_scenarios(data, path="x", environment=load_lab_environment()).value for _ in range(2))
    assert msgspec.json.encode(first and first.digest) == msgspec.json.encode(second and second.digest)
    assert first == second
