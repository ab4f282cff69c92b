"""Tests that defaults are defined once: YAML keys fill a value, the rest keeps its defaults, and the schema agrees."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from pydantic import TypeAdapter

import meshkit_chaos
from meshkit_chaos.gate.policy import schema as gate_grammar
from meshkit_chaos.gate.policy.model import Nightly
from meshkit_chaos.gate.policy.schema import NightlyText
from meshkit_chaos.scenario.environment_kinds.registry import KINDS, file_format_of
from meshkit_chaos.scenario.model import Target
from meshkit_chaos.scenario.schema.scenarios import TargetText
from meshkit_chaos.scenario.testing import schema as scenario_tests
from meshkit_chaos.scenario.yaml.bindings import FieldBinding, build_value, field_default, to_yaml_value
from meshkit_chaos.scenario.yaml.strict_model import StrictModel
from meshkit_chaos.slo import Duration, Ratio

GRAMMARS = (gate_grammar, scenario_tests, *map(file_format_of, KINDS))  # these import all the others


def all_subclasses(model: type[StrictModel]) -> Iterator[type[StrictModel]]:
    for one in model.__subclasses__():
        yield one
        yield from all_subclasses(one)


def bound_fields() -> Iterator[tuple[str, Any, FieldBinding]]:
    """Yield the name, type and binding of every YAML key that fills a field."""
    shipped = {
        one for one in all_subclasses(StrictModel) if one.__module__.startswith("meshkit_chaos.")
    }  # other tests add kinds
    for model in sorted(shipped, key=lambda one: one.__name__):
        for name, info in model.model_fields.items():
            if isinstance(info.json_schema_extra, FieldBinding):
                yield f"{model.__name__}.{name}", info.rebuild_annotation(), info.json_schema_extra


def test_given_key_replaces_only_its_own_default() -> None:
    """A nightly schedule that sets its time zone gets that zone and keeps the default grace period."""
    text = NightlyText.model_validate({"cron": "0 2 * * *", "timezone": "Europe/Berlin"})
    assert build_value(Nightly, text, cron=text.cron) == Nightly(cron="0 2 * * *", timezone="Europe/Berlin")


def test_explicit_argument_overrides_the_yaml_value() -> None:
    """An argument to ``build_value`` overrides the YAML key, and YAML lists become tuples."""
    text = TargetText.model_validate({"names": ["a", "b"], "same": True})
    assert build_value(Target, text, same=False) == Target(names=("a", "b"))


@pytest.mark.parametrize(
    ("default", "written"),
    [
        (Duration.parse("24h"), "24h"),
        (Duration.parse("36h"), "36h"),
        (Duration.parse("10d"), "10d"),
        (Duration.parse("1500ms"), "1500ms"),
        (Ratio(0.05), "5%"),
        ((200,), [200]),
        (False, False),
    ],
)
def test_defaults_are_shown_in_yaml_notation(default: object, written: object) -> None:
    """The schema shows durations, shares and lists as they would be written in a YAML file."""
    assert to_yaml_value(default) == written


def test_schema_default_parses_to_the_real_default() -> None:
    """Writing out the default that the schema shows for a key changes nothing."""
    read, defaults = {}, {}
    for place, annotation, fills in bound_fields():
        schema: dict[str, Any] = {}
        fills(schema)
        if "default" in schema:
            found = TypeAdapter(annotation).validate_python(schema["default"])
            read[place] = tuple(found) if isinstance(found, list) else found
            defaults[place] = field_default(getattr(fills.kind, fills.name))
    assert read == defaults
    assert "NightlyText.grace" in read


def test_every_bound_key_is_used() -> None:
    """Every key is bound to a type that is built with ``build_value``, or what users write there would be lost."""
    sources = (path.read_text() for path in Path(meshkit_chaos.__file__).parent.rglob("*.py"))
    kinds = {kind for source in sources for kind in re.findall(r"\bbuild_value\(\s*(\w+),", source)}
    assert {place: fills.kind.__name__ for place, _, fills in bound_fields() if fills.kind.__name__ not in kinds} == {}
