"""Generation of JSON Schema for the YAML files, in draft 7, which all editors support.

The schema covers only structure. References, queries and the fit with an environment are checked by lint.
"""

from __future__ import annotations

import json
from collections import ChainMap
from collections.abc import Iterator
from functools import cache
from typing import Any, Final, Literal

from pydantic.json_schema import GenerateJsonSchema

from meshkit_chaos.scenario.grammar import ScenariosText
from meshkit_chaos.scenario.grammar_checks import CheckText
from meshkit_chaos.scenario.grammar_marks import KIND
from meshkit_chaos.scenario.grammar_model import Strict, schema_of
from meshkit_chaos.scenario.grammar_world import TestsText
from meshkit_chaos.scenario.kinds.choosing import kinds_explained
from meshkit_chaos.scenario.kinds.table import KINDS, document_of

DocumentKind = Literal["scenarios", "environment", "tests"]
_MODELS: Final[dict[str, type[Strict]]] = {
    "scenarios": ScenariosText,
    "tests": TestsText,
}
_NOTES: Final = ("description", "examples", "default")
_ONE_CHECK: Final = ("CheckText", "ProbeText", "ReadyText", "SightingText")


def _name(model: str) -> str:
    """Return the name of a model's JSON Schema definition: its class name without ``Text``."""
    return model.removesuffix("Text")


def json_schema(document: DocumentKind) -> dict[str, Any]:
    """Return the JSON Schema of scenario, environment or test files, as plain JSON values."""
    title = f"meshkit-chaos {document}"
    schema = model_schema(_MODELS[document], title=title) if document in _MODELS else _of_all_kinds(title)
    definitions = schema["definitions"]
    for name in _ONE_CHECK:
        if (check := definitions.get(_name(name))) is not None:
            check["oneOf"] = [{"required": [key]} for key in CheckText.CHECKS]
    for name, keys in _alternative_keys(Strict):
        if (found := definitions.get(name)) is not None:
            found["oneOf"] = [{"required": [key]} for key in keys]
    if (talk := definitions.get("Tcp")) is not None:
        talk["dependencies"] = {"send": ["expect"], "until": ["expect"], "binary": ["expect"]}
        for name in ("expect", "until"):
            talk["properties"][name]["minLength"] = 1
    if "Parallel" in definitions:
        _allow_single_steps(definitions["Parallel"])
    return schema


def _alternative_keys(model: type[Strict]) -> Iterator[tuple[str, tuple[str, ...]]]:
    """Yield the definition name and keys of each subclass of ``model`` that requires exactly one of several keys."""
    for below in model.__subclasses__():
        if keys := getattr(below, "ONE_OF", ()):
            yield _name(below.__name__), keys
        yield from _alternative_keys(below)


def _of_all_kinds(title: str) -> dict[str, Any]:
    """Return one schema with the keys of every environment kind. Lint reports keys that do not fit a file's kind."""
    schemas = [model_schema(document_of(name).grammar, title=title) for name in KINDS]
    keys = dict.fromkeys(key for one in schemas for key in one["properties"])
    properties = {key: _any_of([one["properties"][key] for one in schemas if key in one["properties"]]) for key in keys}
    return schemas[0] | {
        "description": "The whole file.",
        "properties": properties | {"kind": {"description": kinds_explained(), "enum": list(KINDS), "type": "string"}},
        "required": [key for key in keys if all(key in one["required"] for one in schemas)],
        "definitions": dict(sorted(ChainMap(*(one["definitions"] for one in schemas)).items())),
    }


def _any_of(meanings: list[dict[str, Any]]) -> dict[str, Any]:
    """Merge the schemas that several environment kinds have for one key, keeping all variants and descriptions."""
    forms = [{word: said for word, said in one.items() if word not in _NOTES} for one in meanings]
    forms = [form for number, form in enumerate(forms) if form not in forms[:number]]
    notes = {word: said for word, said in meanings[0].items() if word in _NOTES}
    description = " ".join(dict.fromkeys(one["description"] for one in meanings))
    return (meanings[0] if len(forms) == 1 else notes | {"anyOf": forms}) | {"description": description}


def model_schema(model: type[Strict], *, title: str) -> dict[str, Any]:
    """Return the draft 7 JSON Schema of a model, without the constraints that pydantic cannot express."""
    raw = json.loads(_as_pydantic_has_it(model))
    definitions = {_name(name): _draft_7(schema) for name, schema in sorted(raw.pop("$defs", {}).items())}
    body = _draft_7(raw)
    body["title"] = title
    return {"$schema": "http://json-schema.org/draft-07/schema#", **body, "definitions": definitions}


@cache
def _as_pydantic_has_it(model: type[Strict]) -> str:
    """Return pydantic's JSON Schema of a model as a string, so that callers cannot modify the cached value."""
    return json.dumps(GenerateJsonSchema(ref_template="#/definitions/{model}").generate(schema_of(model)))


def _draft_7(schema: Any) -> Any:
    """Convert a pydantic schema to draft 7, without nulls or siblings of ``$ref``, and with type names as titles."""
    if isinstance(schema, list):
        return [_draft_7(item) for item in schema]
    if not isinstance(schema, dict):
        return schema
    schema = _without_null(schema)
    out: dict[str, Any] = {}
    for key, value in schema.items():
        if key == "properties":
            out[key] = {name: _draft_7(found) for name, found in value.items()}
        elif key == "$ref":
            out[key] = "#/definitions/" + _name(value.rpartition("/")[2])
        elif key == KIND:
            out["title"] = value
        elif key != "title" and not (key == "default" and value is None):
            out[key] = value if key in {"default", "examples", "const", "enum"} else _draft_7(value)
    if "$ref" in out and len(out) > 1:
        out["allOf"] = [{"$ref": out.pop("$ref")}]
    return out


def _without_null(schema: dict[str, Any]) -> dict[str, Any]:
    """Return a JSON Schema without the ``null`` variant of its ``anyOf``."""
    forms = [form for form in schema.get("anyOf", ()) if form != {"type": "null"}]
    if "anyOf" not in schema or len(forms) == len(schema["anyOf"]):
        return schema
    rest = {key: value for key, value in schema.items() if key != "anyOf"}
    return {**forms[0], **rest} if len(forms) == 1 else {**rest, "anyOf": forms}


def _allow_single_steps(parallel: dict[str, Any]) -> None:
    """Change the ``parallel`` schema so that a branch may be a single step, as the loader allows."""
    items = parallel["properties"]["parallel"]["items"]
    parallel["properties"]["parallel"]["items"] = {"anyOf": [items["items"], items]}
