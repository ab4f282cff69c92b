"""Tests for building scenarios from short phrases: parsing, the YAML that is written, and error messages."""

import pytest
import yaml

from meshkit_chaos.scenario.sketch import (
    ObjectiveSketch,
    ScenarioSketch,
    parse_objective,
    parse_target,
    validate_fault_name,
    validate_new_scenario_id,
)
from meshkit_chaos.slo import Band, Duration

KNOWN: dict[str, tuple[str, Band] | None] = {
    "one-leader": ("sum(is_leader)", Band.parse("== 1")),
    "writes": None,
    "lag": ("max(lag)", Band.parse("<= 1")),
}
FIVE_SECONDS = Duration.parse("5s")


@pytest.mark.parametrize(
    ("written", "demand"),
    [
        ("one-leader within 5s", ObjectiveSketch(form="converge", indicator="one-leader", within=FIVE_SECONDS)),
        ("writes within 5s of the revert", ObjectiveSketch(form="recover", indicator="writes", within=FIVE_SECONDS)),
        ("writes during baseline", ObjectiveSketch(form="stay", indicator="writes", phase="baseline")),
        ("sum(is_leader) == 1 within 5s", ObjectiveSketch(form="converge", indicator="one-leader", within=FIVE_SECONDS)),
        (
            "max(lag) <= 2 within 5s",
            ObjectiveSketch(form="converge", indicator="lag-2", query="max(lag)", band=Band.parse("<= 2"), within=FIVE_SECONDS),
        ),
        (
            'sum(shards{state="ok"})  between 3 and 5  during hold',
            ObjectiveSketch(
                form="stay",
                indicator="shards",
                query='sum(shards{state="ok"})',
                band=Band.parse("between 3 and 5"),
                phase="hold",
            ),
        ),
        (
            "count(up == 1) >= 2 within 5s",
            ObjectiveSketch(
                form="converge", indicator="up", query="count(up == 1)", band=Band.parse(">= 2"), within=FIVE_SECONDS
            ),
        ),
    ],
)
def test_objective_is_parsed_from_one_line(written: str, demand: ObjectiveSketch) -> None:
    """An objective is parsed from one line, and a matching existing indicator is reused."""
    assert parse_objective(written, KNOWN) == demand


@pytest.mark.parametrize(
    ("written", "said"),
    [
        ("one-leader", "has neither `within` nor `during`"),
        ("one-leder within 5s", "did you mean the indicator 'one-leader'"),
        ("sum(is_leader within 5s", "has no threshold"),
        ("sum(is_leader == 1 within 5s", "cannot be read"),
        ("one-leader within 5", "not a duration"),
        ("one-leader during holiday", "not a phase; expected one of"),
        ("sum(a) between 3 and 1 within 5s", "is empty"),
    ],
)
def test_invalid_objective_is_reported(written: str, said: str) -> None:
    """An objective that cannot be parsed gives an error that says what was expected."""
    with pytest.raises(ValueError, match=said):
        parse_objective(written, KNOWN)


def test_targets_become_yaml() -> None:
    """Each target key is parsed with its own type of value."""
    assert parse_target(["role=leader"]) == {"role": "leader"}
    assert parse_target(["names=a, b-1", "count=2"]) == {"names": "[a, b-1]", "count": "2"}
    assert parse_target(["share=30%", "not_role=leader"]) == {"share": "30%", "not_role": "leader"}


@pytest.mark.parametrize(
    ("written", "said"),
    [
        (["rol=leader"], "did you mean 'role'"),
        (["leader"], "unknown key 'leader'"),
        (["role="], "has no value"),
        (["count=many"], "not a number of members"),
        (["count=0"], "not a number of members"),
        (["share=300%"], "more than 100%"),
        (["role=a", "role=b"], "given twice"),
    ],
)
def test_invalid_target_is_reported(written: list[str], said: str) -> None:
    """An invalid target gives an error that says what was expected."""
    with pytest.raises(ValueError, match=said):
        parse_target(written)


def test_fault_name_and_scenario_id_are_validated(golden) -> None:
    """A fault must be in the catalogue, and a scenario id must be well-formed and unused."""
    assert validate_fault_name("kill") == "kill"
    with pytest.raises(ValueError) as raised:
        validate_fault_name("pasue")
    assert str(raised.value) == golden
    with pytest.raises(ValueError, match="known: kill"):
        validate_fault_name("earthquake")
    assert validate_new_scenario_id("a-1", ["a"]) == "a-1"
    with pytest.raises(ValueError, match="already"):
        validate_new_scenario_id("a", ["a"])
    with pytest.raises(ValueError) as raised:
        validate_new_scenario_id("A B", [])
    assert str(raised.value) == golden


def test_a_sketch_is_written_as_yaml() -> None:
    """A sketch renders as a scenario that spells out whatever the file's defaults do not provide."""
    sketch = ScenarioSketch(
        id="two-killed",
        title="Two: gone",
        fault="kill",
        target={"count": "2"},
        hold=FIVE_SECONDS,
        objectives=(parse_objective("max(lag) <= 2 within 5s", KNOWN), parse_objective("writes during hold", KNOWN)),
    )
    assert yaml.safe_load(sketch.text(steady_state=True)) == [
        {
            "id": "two-killed",
            "title": "Two: gone",
            "steady_state": {"for": "2s", "indicators": ["lag-2", "writes"]},
            "blast_radius": {"members": 2},
            "steps": [{"fault": "kill", "target": {"count": 2}, "hold": "5s"}],
            "objectives": [{"converge": "lag-2", "within": "5s"}, {"stay": "writes", "during": "hold"}],
        }
    ]
    assert "steady_state" not in sketch.text(steady_state=False)
    assert [yaml.safe_load(text) for text in sketch.indicators_yaml()] == [{"lag-2": {"promql": "max(lag)", "good": "<= 2"}}]
