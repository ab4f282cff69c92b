"""Tests that a scenario written as YAML loads back as the same scenario."""

from pathlib import Path

import pytest
from msgspec import structs

from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.scenario.loading import load_scenarios
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.scenario.to_yaml import scenario_to_yaml, used_indicators
from tests.support.paths import ROOT

FILES = sorted(
    [
        *(ROOT / "examples").glob("*/chaos-scenarios.yaml"),
        *(ROOT / "src" / "meshkit_chaos" / "packs").glob("*/chaos-scenarios.yaml"),
        *(ROOT / "tests/support/scenario/good").glob("*-scenarios.yaml"),
        ROOT / "src" / "meshkit_chaos" / "demo" / "chaos-scenarios.yaml",
    ]
)


def parse_scenarios(text: str) -> tuple[Scenario, ...]:
    loaded = load_scenarios(text.encode(), path="written.yaml")
    assert loaded.value is not None, loaded.problems
    return loaded.value.scenarios


def without_unused_indicators(scenario: Scenario) -> Scenario:
    used = used_indicators(scenario)
    return structs.replace(scenario, indicators=tuple(one for one in scenario.indicators if one.name in used))


@pytest.mark.parametrize("file", FILES, ids=lambda file: f"{file.parent.name}/{file.name}")
def test_scenarios_round_trip_through_yaml(file: Path) -> None:
    """Every scenario of every good file round-trips with the indicators that it uses, and its YAML is stable."""
    for scenario in map(without_unused_indicators, parse_scenarios(file.read_text(encoding="utf-8"))):
        text = scenario_to_yaml(scenario, environment="mesh.yaml")
        assert parse_scenarios(text) == (scenario,)
        assert scenario_to_yaml(*parse_scenarios(text), environment="mesh.yaml") == text


SEQUENCE = """version: 1
indicators: {one-leader: {promql: sum(mesh_is_leader), good: "!= 0"}}
scenarios:
  - id: sequence
    title: 'It says "no": 010'
    steady_state: {for: 2s, indicators: [one-leader]}
    blast_radius: {members: 3, share: 60%}
    timeout: 10m
    steps:
      - {wait: 1s, jitter: 500ms}
      - repeat: 3
        every: 20s
        jitter: 1s
        steps:
          - parallel:
              - {until: one-leader, is: bad, timeout: 2s, or_go_on: true, id: odd}
              - [{wait: 1500us}]
EXAMPLE
    objectives:
      - {recover: one-leader, within: 5s, settle: 0s, flaps: allowed, disturbance: optional, informational: true, id: back}
      - {stay: one-leader, during: hold, allowed: 2.5%, tolerate: 1s}
"""


@pytest.mark.parametrize("kind", sorted(CATALOGUE))
def test_every_fault_round_trips_through_yaml(kind: str) -> None:
    """Each fault's example round-trips inside a sequence with every kind of step."""
    example = "\n".join(f"      {line}" for line in CATALOGUE[kind].example.splitlines())
    (scenario,) = parse_scenarios(SEQUENCE.replace("EXAMPLE", example))
    assert parse_scenarios(scenario_to_yaml(scenario, environment=None)) == (scenario,)
