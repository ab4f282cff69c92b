"""Tests that the JSON Schema and the reference, both generated from the grammar, agree with it."""

from collections.abc import Callable
from pathlib import Path
from typing import Any, get_args

import pytest
import yaml
from jsonschema import Draft7Validator

from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.scenario.json_schema import DocumentKind, editor_schema, json_schema
from meshkit_chaos.scenario.loading import LoadResult, load_environment, load_scenarios
from meshkit_chaos.scenario.reference import grammar_reference, rules_reference
from meshkit_chaos.scenario.testing.loading import load_tests
from meshkit_chaos.scenario.yaml.parser import parse_yaml
from meshkit_chaos.scenario.yaml.rules import RULES
from tests.support.paths import ROOT, SUPPORT

HERE = SUPPORT / "scenario"
DEMO = [ROOT / "src" / "meshkit_chaos" / "demo" / name for name in ("chaos-scenarios.yaml", "etcd-lab.yaml")]
STARTER = [ROOT / "src" / "meshkit_chaos" / "starter" / name for name in ("chaos-scenarios.test.yaml", "simulated-mesh.yaml")]
GOOD = [*sorted((HERE / "good").glob("*.yaml")), *DEMO, *STARTER]
LOADERS: dict[DocumentKind, Callable[..., LoadResult[Any]]] = {
    "scenarios": load_scenarios,
    "environment": load_environment,
    "tests": load_tests,
}
STRUCTURAL = [file for file in sorted((HERE / "bad").glob("mc01[1-6]*.yaml")) if "member" not in file.name]
LINT_ONLY = {
    *("mc012-secret-environment", "mc012-nothing-measured-scenarios", "mc015-zero-scenarios", "mc015-share-scenarios"),
    "mc015-disk-too-small-environment",  # a schema cannot compare sizes that have units
    *("mc015-lease-environment", "mc015-lease-tests"),  # a schema cannot compare two keys
    *("mc013-half-a-byte-environment", "mc015-disk-too-small-environment"),  # nor can it inspect the content of strings
}


def file_kind_of(file: Path) -> DocumentKind:
    if file.name.endswith(("-tests.yaml", ".test.yaml")):
        return "tests"
    return "environment" if "environment" in file.name or file.name in {"etcd-lab.yaml", "simulated-mesh.yaml"} else "scenarios"


def schema_errors(file: Path) -> list[Any]:
    root = parse_yaml(file.read_bytes(), path=file.name).root
    assert root is not None
    return list(Draft7Validator(editor_schema(file_kind_of(file))).iter_errors(root.data))


@pytest.mark.parametrize("document", get_args(DocumentKind))
def test_the_schema_is_draft_7(document: DocumentKind) -> None:
    """The schema is valid draft 7 and uses nothing newer, nor siblings of $ref, which draft 7 ignores."""
    schema = editor_schema(document)
    Draft7Validator.check_schema(schema)
    newer = {"$defs", "prefixItems", "unevaluatedProperties", "dependentSchemas", "discriminator", "nullable"}

    def check(value: object) -> None:
        if isinstance(value, dict):
            assert not newer & value.keys()
            assert "$ref" not in value or len(value) == 1
            for below in value.values():
                check(below)
        elif isinstance(value, list):
            for below in value:
                check(below)

    check(schema)


@pytest.mark.parametrize("file", GOOD, ids=lambda file: file.stem)
def test_the_schema_accepts_good_documents(file: Path) -> None:
    """Every good sample file, the demo and the starter files match the schema."""
    assert schema_errors(file) == []


@pytest.mark.parametrize("file", STRUCTURAL, ids=lambda file: file.stem)
def test_schema_rejects_structurally_invalid_files(file: Path) -> None:
    """The schema also rejects unknown and missing keys, and wrong types, values and quantities."""
    assert bool(schema_errors(file)) == (file.stem not in LINT_ONLY)


@pytest.mark.parametrize("document", get_args(DocumentKind))
def test_every_key_is_described(document: DocumentKind) -> None:
    """Every key of every mapping has a description, for editors and the reference."""
    schema = json_schema(document)
    for name, definition in {"document": schema, **schema["definitions"]}.items():
        assert definition.get("description"), name
        for key, found in definition["properties"].items():
            assert found.get("description"), (name, key)
            assert found["description"].endswith((".", "1.")), (name, key)


@pytest.mark.parametrize("document", get_args(DocumentKind))
def test_examples_fit_their_own_schema(document: DocumentKind) -> None:
    """The examples that editors offer are valid."""
    schema = json_schema(document)
    for definition in (schema, *schema["definitions"].values()):
        for key, found in definition["properties"].items():
            one_key = {"definitions": schema["definitions"], **found}
            for example in (*found.get("examples", ()), *([found["default"]] if "default" in found else ())):
                assert list(Draft7Validator(one_key).iter_errors(example)) == [], (key, example)


@pytest.mark.parametrize(("name", "text"), [("grammar.md", grammar_reference()), ("rules.md", rules_reference())])
def test_the_committed_reference_is_current(name: str, text: str) -> None:
    """The files in docs/reference match the current grammar and rules."""
    assert (ROOT / "docs" / "reference" / name).read_text("utf-8") == text


def is_valid_step(step: dict[str, Any]) -> bool:
    schema = {"definitions": editor_schema("scenarios")["definitions"], "allOf": [{"$ref": "#/definitions/Fault"}]}
    return Draft7Validator(schema).is_valid({"target": {"count": 1}, **step})


@pytest.mark.parametrize("kind", CATALOGUE)
def test_the_schema_knows_each_fault_and_its_parameters(kind: str) -> None:
    """The fault's example is accepted, also with every default written out, unless a name is misspelt."""
    step = next(step for step in yaml.safe_load(CATALOGUE[kind].example) if step.get("fault") == kind)
    parameters = CATALOGUE[kind].completed(step.get("with", {}))
    assert is_valid_step(step)
    assert is_valid_step(step | {"with": parameters})
    assert not is_valid_step(step | {"fault": f"{kind}x"})
    assert not is_valid_step(step | {"with": parameters | {"dealy": "5s"}})


@pytest.mark.parametrize(
    "keys",
    [
        {},
        {"with": {"jitter": "5ms"}},
        {"with": {"delay": 5}},
        {"with": {"delay": "5 seconds"}},
        {"with": {"delay": "5ms", "way": "sideways"}},
        {"with": {"delay": "5ms"}, "ramp": {"parameter": "dealy", "to": "1s", "over": "1s"}},
    ],
)
def test_the_schema_rejects_missing_and_invalid_parameters(keys: dict[str, Any]) -> None:
    """Latency needs a delay with a unit, and a ramp must name a parameter."""
    assert is_valid_step(
        {"fault": "latency", "with": {"delay": "5ms"}, "ramp": {"parameter": "delay", "to": "1s", "over": "1s"}}
    )
    assert not is_valid_step({"fault": "latency", **keys})


def test_rules_are_unique_and_documented() -> None:
    """Rule names are unique, and every rule has a reason, a bad example and a good example."""
    assert len({rule.name for rule in RULES.values()}) == len(RULES)
    assert all(rule.reason.endswith(".") and rule.bad and rule.good and rule.bad != rule.good for rule in RULES.values())


def test_the_schema_and_the_loader_agree_on_good_documents() -> None:
    """The loader also accepts the good files that the schema accepts."""
    for file in GOOD:
        load: Callable[..., LoadResult[Any]] = LOADERS[file_kind_of(file)]
        assert load(file.read_bytes(), path=file.name).value is not None
