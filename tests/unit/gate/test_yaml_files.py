"""Tests of policy and override files: valid ones load, invalid ones are reported with a position, and the schemas agree."""

from pathlib import Path
from typing import Any

import pytest
from jsonschema import Draft7Validator

from meshkit_chaos.gate.policy.loader import load_overrides, load_policy
from meshkit_chaos.gate.policy.schema import parse_instant_ns
from meshkit_chaos.gate.policy.selection import select_scenarios
from meshkit_chaos.gate.reference import GateDocument, gate_reference, gate_schema
from meshkit_chaos.scenario.lint.similar_names import ScenarioLabels
from meshkit_chaos.scenario.loading import LoadResult
from meshkit_chaos.scenario.yaml.parser import parse_yaml
from meshkit_chaos.scenario.yaml.problem_formatting import render_problems
from meshkit_chaos.scenario.yaml.rules import RULES
from meshkit_chaos.slo.json_codec import decode, encode
from tests.support.gate.gate_builders import NOW, make_policy, make_result
from tests.support.golden_files import check_golden
from tests.support.paths import ROOT, SUPPORT

HERE = SUPPORT / "gate"
GOOD = sorted((HERE / "good").glob("*.yaml"))
BAD = sorted((HERE / "bad").glob("*.yaml"))
FILE_KINDS: tuple[GateDocument, ...] = ("gate", "overrides")


def load_gate_file(file: Path) -> LoadResult[Any]:
    if file.stem.endswith("-overrides"):
        return load_overrides(file.read_bytes(), path=file.name, now=NOW)
    return load_policy(file.read_bytes(), path=file.name)


def schema_problems(file: Path) -> list[Any]:
    root = parse_yaml(file.read_bytes(), path=file.name).root
    assert root is not None
    document: GateDocument = "overrides" if file.stem.endswith("-overrides") else "gate"
    return list(Draft7Validator(gate_schema(document)).iter_errors(root.data))


@pytest.mark.parametrize("file", GOOD, ids=lambda file: file.stem)
def test_valid_file_loads_without_problems(file: Path) -> None:
    """A valid file loads without problems, matches the JSON Schema, and survives an encode and decode round trip."""
    loaded = load_gate_file(file)
    assert render_problems(loaded.problems, {file.name: file.read_bytes()}) == ""
    assert schema_problems(file) == []
    assert decode(encode(loaded.value), type(loaded.value)) == loaded.value


@pytest.mark.parametrize("file", BAD, ids=lambda file: file.stem)
def test_invalid_file_is_reported_with_its_position(file: Path) -> None:
    """An invalid file gives the problems in its golden file, with line, column, caret and hint."""
    loaded = load_gate_file(file)
    check_golden(file.with_suffix(".txt"), render_problems(loaded.problems, {file.name: file.read_bytes()}))
    assert (loaded.value is not None) == ("warning" in file.name)
    assert file.name.split("-")[0].upper() in {problem.rule for problem in loaded.problems}


def test_name_similar_to_a_scenario_label_causes_a_warning() -> None:
    """A module that no scenario has, but that resembles one that exists, is flagged because it would select nothing."""
    text = b"version: 1\nrequirements:\n  - {id: a, modules: [Leader Ship]}\n  - {id: b, tags: [NIGHTLY]}\n"
    labels = ScenarioLabels(modules=("leadership",), tags=("nightly",))
    (problem,) = load_policy(text, path="chaos-gate.yaml", labels=labels).problems
    assert (problem.rule, problem.severity, problem.line) == ("MC017", "warning", 3)


def test_requirement_matches_labels_despite_case_and_spacing() -> None:
    """Tags and modules match regardless of case and whitespace, but punctuation makes a different name."""
    known = [make_result("pass", modules=("Leadership",), tags=("Nightly Run",))]
    for wanted, found in (("modules: [LEADERSHIP]", 1), ('tags: ["nightly  run"]', 1), ("tags: [nightly-run]", 0)):
        rules = make_policy(f"version: 1\nrequirements: [{{id: a, {wanted}}}]\n")
        assert len(select_scenarios(rules.requirements[0], known)) == found, wanted


def test_every_gate_rule_has_an_invalid_example() -> None:
    """Each lint rule about policies and overrides is triggered by one of the invalid example files."""
    reported = {problem.rule for file in BAD for problem in load_gate_file(file).problems}
    assert {rule for rule in RULES if rule.startswith("MC3")} - reported == {"MC309", "MC310"}  # these need scenario files


@pytest.mark.parametrize(
    "file", [file for file in BAD if file.stem[:5] in ("mc011", "mc012", "mc014")], ids=lambda file: file.stem
)
def test_schema_rejects_structural_errors(file: Path) -> None:
    """The JSON Schema also rejects unknown keys, missing keys, and wrong types or values."""
    assert schema_problems(file)


@pytest.mark.parametrize("document", FILE_KINDS)
def test_every_key_is_described(document: GateDocument) -> None:
    """The schema is valid draft 7, every key has a description, and all examples and defaults validate."""
    schema = gate_schema(document)
    Draft7Validator.check_schema(schema)
    for name, definition in {"document": schema, **schema["definitions"]}.items():
        assert definition.get("description"), name
        for key, found in definition["properties"].items():
            assert found.get("description", "").endswith("."), (name, key)
            one_key = {"definitions": schema["definitions"], **found}
            for example in (*found.get("examples", ()), *([found["default"]] if "default" in found else ())):
                assert list(Draft7Validator(one_key).iter_errors(example)) == [], (key, example)


def test_the_committed_reference_is_current() -> None:
    """The checked-in ``docs/reference/gate.md`` matches the reference that is generated from the grammar."""
    assert (ROOT / "docs" / "reference" / "gate.md").read_text("utf-8") == gate_reference()


@pytest.mark.parametrize(
    ("text", "ns"),
    [("1970-01-02", 86_400 * 10**9), ("1970-01-01T01:00:00+01:00", 0), ("1970-01-01T00:00:01.5Z", 1_500_000_000)],
)
def test_dates_and_timestamps_are_parsed_exactly(text: str, ns: int) -> None:
    """A date means midnight UTC, and a timestamp is converted by its time zone without losing fractions."""
    assert parse_instant_ns(text) == ns


@pytest.mark.parametrize("text", ["2026-13-01", "2026-11-24T10:00", "24.11.2026", "", "2026-11-24 10:00", "tomorrow"])
def test_invalid_timestamp_is_rejected(text: str, golden) -> None:
    """A missing zone, an invalid month or another format is rejected, and the error states the expected format."""
    with pytest.raises(ValueError) as raised:
        parse_instant_ns(text)
    assert str(raised.value) == golden


@pytest.mark.parametrize(
    "approver", ["ann  lee", "Ann\N{NO-BREAK SPACE}Lee", "ANN LEE", "Ａnn Lee", "Ann Le\N{ZERO WIDTH JOINER}e"]
)
def test_self_approval_is_detected_in_any_spelling(approver: str) -> None:
    """Case, Unicode variants, whitespace and invisible characters do not make the author a different person."""
    text = (HERE / "bad" / "mc312-self-overrides.yaml").read_text(encoding="utf-8")
    text = text.replace("author: ann, approver: Ann", f'author: Ann Lee, approver: "{approver}"')
    assert "MC312" in {problem.rule for problem in load_overrides(text.encode(), path="x.yaml", now=NOW).problems}


@pytest.mark.parametrize("written", ["2026-12-01 18:00:00Z", "2026-12-01 19:00:00+01:00", "2026-12-01T19:00:00+0100"])
def test_common_timestamp_variants_are_accepted(written: str) -> None:
    """A timestamp may have a space instead of the ``T``, or a zone offset without a colon."""
    assert parse_instant_ns(written) == parse_instant_ns("2026-12-01T18:00:00Z")
