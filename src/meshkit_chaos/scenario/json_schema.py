"""Generation of JSON Schema for the YAML files, in draft 7, which all editors support.

The schema covers only structure. References, queries and the fit with an environment are checked by lint.
"""

import json
from functools import cache
from typing import Any, Final, Literal

from pydantic.json_schema import GenerateJsonSchema
from pydantic_core.core_schema import ModelSchema

from meshkit_chaos.base.entry_points import load_all_plugins
from meshkit_chaos.faults.catalogue import all_faults
from meshkit_chaos.scenario.environment_kinds.registry import KINDS, file_format_of
from meshkit_chaos.scenario.environment_kinds.selection import describe_kinds
from meshkit_chaos.scenario.fault_schema import describe_faults
from meshkit_chaos.scenario.schema.scenarios import ScenariosText
from meshkit_chaos.scenario.testing.schema import TestsText
from meshkit_chaos.scenario.yaml.field_types import TYPE_TITLE_KEY
from meshkit_chaos.scenario.yaml.strict_model import StrictModel

DocumentKind = Literal["scenarios", "environment", "tests"]
_MODELS: Final[dict[str, type[StrictModel]]] = {
    "scenarios": ScenariosText,
    "tests": TestsText,
}
_ANNOTATION_KEYWORDS: Final = ("description", "examples", "default")


class _SchemaGenerator(GenerateJsonSchema):
    """Adds ``oneOf`` to the schema of each model that requires exactly one of several keys."""

    def model_schema(self, schema: ModelSchema) -> dict[str, Any]:
        keys = getattr(schema["cls"], "ONE_OF", ()) or getattr(schema["cls"], "CHECKS", ())
        return super().model_schema(schema) | ({"oneOf": [{"required": [key]} for key in keys]} if keys else {})


def _definition_name(model: str) -> str:
    """Return the name of a model's JSON Schema definition: its class name without the suffix ``Text``."""
    return model.removesuffix("Text")


def json_schema(document: DocumentKind, *, plugins: bool = False) -> dict[str, Any]:
    """Return the JSON Schema of the keys of scenario, environment or test files, optionally with those of plug-ins."""
    title = f"meshkit-chaos {document}"
    schema = (
        model_schema(_MODELS[document], title=title) if document in _MODELS else _environment_schema(title, plugins=plugins)
    )
    definitions = schema["definitions"]
    if (tcp := definitions.get("Tcp")) is not None:
        tcp["dependencies"] = {"send": ["expect"], "until": ["expect"], "binary": ["expect"]}
        for name in ("expect", "until"):
            tcp["properties"][name]["minLength"] = 1
    if "Parallel" in definitions:
        _allow_single_steps(definitions["Parallel"])
    return schema


def editor_schema(document: DocumentKind) -> dict[str, Any]:
    """Return the schema that files are validated with, which also knows the faults and the installed plug-ins.

    With ``extends`` or ``abstract``, a top-level mapping may lack keys.
    """
    schema = json_schema(document, plugins=True)
    if "Fault" in schema["definitions"]:
        describe_faults(schema["definitions"]["Fault"], all_faults())
    if document != "environment":
        return schema
    complete = schema["else"]["properties"] = {}
    for key, value in schema["properties"].items():
        definition = schema["definitions"][value["allOf"][0]["$ref"].rpartition("/")[2]] if "allOf" in value else {}
        if definition.keys() & {"required", "oneOf"}:
            complete[key] = {"allOf": value["allOf"]}
            value["allOf"] = [{name: rule for name, rule in definition.items() if name not in ("required", "oneOf")}]
    return schema


def _environment_schema(title: str, *, plugins: bool) -> dict[str, Any]:
    """Return one schema with the keys of every environment kind. Lint reports keys that do not fit a file's kind."""

    def kind_schema(name: str) -> dict[str, Any]:
        return model_schema(file_format_of(name).grammar, title=title)

    kinds = {name: kind_schema(name) for name in KINDS}
    kinds |= load_all_plugins("environments", kind_schema, built_in=KINDS) if plugins else {}
    definitions: dict[str, Any] = {}
    schemas = [move_definitions(schema, definitions, owner=name) for name, schema in kinds.items()]
    keys = dict.fromkeys(key for schema in schemas for key in schema["properties"])
    properties = {
        key: _merge_key_schemas([schema["properties"][key] for schema in schemas if key in schema["properties"]])
        for key in keys
    }
    return schemas[0] | {
        "description": "The whole file.",
        "properties": properties | {"kind": {"description": describe_kinds(), "enum": list(kinds), "type": "string"}},
        "required": ["version"],
        "if": {"anyOf": [{"required": ["extends"]}, {"required": ["abstract"]}]},
        "else": {"required": [key for key in keys if all(key in schema["required"] for schema in schemas)]},
        "definitions": dict(sorted(definitions.items())),
    }


def move_definitions(schema: dict[str, Any], into: dict[str, Any], *, owner: str) -> dict[str, Any]:
    """Return a schema without its definitions, which are added to ``into``. A name that is taken gets ``owner`` as prefix."""
    renamed = {name: f"{owner}.{name}" for name, found in schema["definitions"].items() if into.get(name, found) != found}
    text = json.dumps(schema)
    for old, new in renamed.items():
        text = text.replace(f'"#/definitions/{old}"', f'"#/definitions/{new}"')
    moved: dict[str, Any] = json.loads(text)
    for name, definition in moved.pop("definitions").items():
        into.setdefault(renamed.get(name, name), definition)
    return moved


def _merge_key_schemas(schemas: list[dict[str, Any]]) -> dict[str, Any]:
    """Merge the schemas that several environment kinds have for one key, keeping all variants and descriptions."""
    variants = [
        {keyword: value for keyword, value in schema.items() if keyword not in _ANNOTATION_KEYWORDS} for schema in schemas
    ]
    variants = [form for number, form in enumerate(variants) if form not in variants[:number]]
    notes = {keyword: value for keyword, value in schemas[0].items() if keyword in _ANNOTATION_KEYWORDS}
    description = " ".join(dict.fromkeys(schema["description"] for schema in schemas if "description" in schema))
    return (schemas[0] if len(variants) == 1 else notes | {"anyOf": variants}) | {"description": description}


def model_schema(model: type[StrictModel], *, title: str) -> dict[str, Any]:
    """Return the draft 7 JSON Schema of a model."""
    raw = json.loads(_pydantic_schema_json(model))
    definitions = {_definition_name(name): _to_draft_7(schema) for name, schema in sorted(raw.pop("$defs", {}).items())}
    body = _to_draft_7(raw)
    body["title"] = title
    return {"$schema": "http://json-schema.org/draft-07/schema#", **body, "definitions": definitions}


@cache
def _pydantic_schema_json(model: type[StrictModel]) -> str:
    """Return pydantic's JSON Schema of a model as a string, so that callers cannot modify the cached value."""
    return json.dumps(model.model_json_schema(ref_template="#/definitions/{model}", schema_generator=_SchemaGenerator))


def _to_draft_7(schema: Any) -> Any:
    """Convert a pydantic schema to draft 7, without nulls or siblings of ``$ref``, and with type names as titles."""
    if isinstance(schema, list):
        return [_to_draft_7(item) for item in schema]
    if not isinstance(schema, dict):
        return schema
    schema = _without_null(schema)
    out: dict[str, Any] = {}
    for key, value in schema.items():
        if key == "properties":
            out[key] = {name: _to_draft_7(found) for name, found in value.items()}
        elif key == "$ref":
            out[key] = "#/definitions/" + _definition_name(value.rpartition("/")[2])
        elif key == TYPE_TITLE_KEY:
            out["title"] = value
        elif key != "title" and not (key == "default" and value is None):
            out[key] = value if key in {"default", "examples", "const", "enum"} else _to_draft_7(value)
    if "$ref" in out and len(out) > 1:
        out["allOf"] = [{"$ref": out.pop("$ref")}]
    return out


def _without_null(schema: dict[str, Any]) -> dict[str, Any]:
    variants = [form for form in schema.get("anyOf", ()) if form != {"type": "null"}]
    if "anyOf" not in schema or len(variants) == len(schema["anyOf"]):
        return schema
    rest = {key: value for key, value in schema.items() if key != "anyOf"}
    return {**variants[0], **rest} if len(variants) == 1 else {**rest, "anyOf": variants}


def _allow_single_steps(parallel: dict[str, Any]) -> None:
    """Change the JSON Schema of a ``parallel`` step so that a branch may be one step instead of a list.

    The loader allows both.
    """
    items = parallel["properties"]["parallel"]["items"]
    parallel["properties"]["parallel"]["items"] = {"anyOf": [items["items"], items]}
