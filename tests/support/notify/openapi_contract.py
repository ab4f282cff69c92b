"""Validation of a fake service's requests and responses against the real service's OpenAPI description.

``extract_operations`` reduces a full OpenAPI 3.0 description to the operations that we use, and that extract is checked in.
``Contract`` validates against either one. It is stricter than JSON Schema: an undescribed request property is an error, because
services ignore it silently and so hide typos.
"""

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache, cached_property
from pathlib import Path
from typing import Any

from jsonschema import Draft4Validator, Draft202012Validator, validators

CONTRACTS_DIR = Path(__file__).parent / "contracts"
Operation = tuple[str, str]
"""A lower-case HTTP method and a path template from the OpenAPI description."""

GITHUB_ISSUES: tuple[Operation, ...] = (
    ("get", "/repos/{owner}/{repo}/issues"),
    ("post", "/repos/{owner}/{repo}/issues"),
    ("get", "/repos/{owner}/{repo}/issues/{issue_number}"),
    ("patch", "/repos/{owner}/{repo}/issues/{issue_number}"),
    ("get", "/repos/{owner}/{repo}/issues/{issue_number}/comments"),
    ("post", "/repos/{owner}/{repo}/issues/{issue_number}/comments"),
    ("get", "/user"),
)
JIRA_ISSUES: tuple[Operation, ...] = (
    ("post", "/rest/api/3/issue"),
    ("get", "/rest/api/3/issue/{issueIdOrKey}"),
    ("get", "/rest/api/3/issue/{issueIdOrKey}/comment"),
    ("post", "/rest/api/3/issue/{issueIdOrKey}/comment"),
    ("get", "/rest/api/3/issue/{issueIdOrKey}/transitions"),
    ("post", "/rest/api/3/issue/{issueIdOrKey}/transitions"),
)


def extract_operations(whole: Mapping[str, Any], operations: Sequence[Operation], *, source: str) -> dict[str, Any]:
    """Extract the parameters and request bodies of the given operations, with all references inlined."""
    paths: dict[str, Any] = {}
    for method, path in operations:
        found = whole["paths"][path][method]
        body = found.get("requestBody")
        paths.setdefault(path, {})[method] = {
            "parameters": [_strip_documentation(_inline_refs(one, whole)) for one in found.get("parameters", ())],
            "responses": sorted(found["responses"]),
            **({"requestBody": _strip_documentation(_inline_refs(body, whole))} if body else {}),
        }
    return {"openapi": whole["openapi"], "info": {"source": source, "license": whole["info"].get("license")}, "paths": paths}


ADF_USED = (
    "doc_node",
    "paragraph_node",
    "paragraph_with_no_marks_node",
    "heading_node",
    "heading_with_no_marks_node",
    "bulletList_node",
    "listItem_node",
    "codeBlock_node",
    "inline_node",
    "text_node",
    "text_with_no_marks_node",
    "formatted_text_inline_node",
    "code_inline_node",
    "mention_node",
    "code_mark",
    "strong_mark",
    "link_mark",
)
"""The Atlassian Document Format (ADF) node and mark types that our tickets may contain."""


def extract_adf_schema(whole: Mapping[str, Any], *, source: str) -> dict[str, Any]:
    """Reduce Atlassian's ADF schema so that it allows only the nodes that we use."""
    kept = {f"#/definitions/{name}" for name in ADF_USED}

    def bare(node: Any) -> Any:
        if isinstance(node, list):
            return [bare(one) for one in node if not (isinstance(one, dict) and "$ref" in one and one["$ref"] not in kept)]
        return {name: bare(one) for name, one in node.items()} if isinstance(node, dict) else node

    definitions = {name: bare(whole["definitions"][name]) for name in ADF_USED}
    return {"$schema": whole["$schema"], "$comment": source, "$ref": whole["$ref"], "definitions": definitions}


def _inline_refs(node: Any, whole: Mapping[str, Any], depth: int = 0) -> Any:
    if isinstance(node, list):
        return [_inline_refs(one, whole, depth) for one in node]
    if not isinstance(node, dict):
        return node
    if "$ref" in node:
        if depth > 12:
            return {}
        target: Any = whole
        for part in node["$ref"].removeprefix("#/").split("/"):
            target = target[part.replace("~1", "/").replace("~0", "~")]
        return _inline_refs(target, whole, depth + 1)
    return {name: _inline_refs(one, whole, depth) for name, one in node.items()}


def _strip_documentation(node: Any) -> Any:
    """Remove descriptions, examples and other keys that do not affect validation."""
    if isinstance(node, list):
        return [_strip_documentation(one) for one in node]
    if not isinstance(node, dict):
        return node
    prose = {"description", "example", "examples", "externalDocs", "title", "deprecated"}
    return {
        name: {key: _strip_documentation(one) for key, one in value.items()}
        if name == "properties"
        else _strip_documentation(value)
        for name, value in node.items()
        if name == "properties" or name not in prose or not isinstance(value, str | dict | list | bool)
    }


def _convert_nullable(schema: Any) -> Any:
    """Translate OpenAPI 3.0's ``nullable`` to JSON Schema."""
    if isinstance(schema, list):
        return [_convert_nullable(one) for one in schema]
    if not isinstance(schema, dict):
        return schema
    found = {name: _convert_nullable(value) for name, value in schema.items() if name != "nullable"}
    if schema.get("nullable") is True:
        return {"anyOf": [{"type": "null"}, found]}
    return found


def load_caching_validator(kind: Any, file: str) -> Any:
    """Load a validator for a checked-in schema. It skips values that have already passed the same definition."""
    met: set[tuple[str, str]] = set()

    def reference(validator: Any, name: str, part: object, schema: object) -> Iterator[Any]:
        if (name, repr(part)) not in met:
            errors = list(kind.VALIDATORS["$ref"](validator, name, part, schema))
            if not errors:
                met.add((name, repr(part)))
            yield from errors

    schema = json.loads((CONTRACTS_DIR / file).read_text(encoding="utf-8"))
    del schema["$schema"]  # it would select the non-caching validator
    return validators.extend(kind, {"$ref": reference})(schema)


ADF = load_caching_validator(Draft4Validator, "adf.json")


@dataclass(frozen=True)
class Contract:
    """A validator for one API. ``document`` is the full OpenAPI description or an extract of it."""

    document: Mapping[str, Any]
    _validators: dict[str, Draft202012Validator] = field(default_factory=dict)

    @classmethod
    @cache
    def kept(cls, name: str) -> Contract:
        """Load the checked-in extract with this name."""
        return cls(json.loads((CONTRACTS_DIR / f"{name}.json").read_text(encoding="utf-8")))

    @cached_property
    def _routes(self) -> tuple[tuple[str, re.Pattern[str]], ...]:
        return tuple(
            (path, re.compile(re.sub(r"\\\{[^/{}]+\\\}", "[^/]+", re.escape(path)))) for path in self.document["paths"]
        )

    def path_of(self, path: str) -> str:
        """Return the path template that matches a request path, or an empty string."""
        exact = [known for known, pattern in self._routes if pattern.fullmatch(path)]
        return min(exact, key=lambda known: known.count("{"), default="")

    def problems(self, method: str, path: str, *, query: Mapping[str, str], body: bytes) -> list[str]:
        """Return the ways in which a request violates the description."""
        operation = self.document["paths"].get(self.path_of(path), {}).get(method.lower())
        if operation is None:
            return [f"{method} {path} is not described"]
        found = list(self._query_problems(operation, query))
        described = operation.get("requestBody")
        if described is None:
            return [*found, *(["a body where none is described"] if body else [])]
        if not body:
            return [*found, *(["the body is missing"] if described.get("required") else [])]
        try:
            document = json.loads(body)
        except ValueError:
            return [*found, "Problems parsing JSON"]
        schema = described["content"]["application/json"]["schema"]
        return [
            *found,
            *self.schema_problems(schema, document, name=f"{method} {self.path_of(path)}"),
            *_undescribed_properties(schema, document),
        ]

    def _query_problems(self, operation: Mapping[str, Any], query: Mapping[str, str]) -> Iterator[str]:
        known = {
            one["name"]: one
            for one in (self._resolved(each) for each in operation.get("parameters", ()))
            if one["in"] == "query"
        }
        for name, value in query.items():
            if name not in known:
                yield f"the parameter {name} is not described"
                continue
            schema = known[name].get("schema", {})
            if schema.get("type") == "integer" and not re.fullmatch(r"-?\d+", value):
                yield f"the parameter {name} must be an integer"
            elif schema.get("type") == "boolean" and value not in {"true", "false"}:
                yield f"the parameter {name} must be true or false"
            elif "enum" in schema and value not in schema["enum"]:
                yield f"the parameter {name} must be one of {schema['enum']}"
        yield from (
            f"the parameter {name} is missing" for name, one in known.items() if one.get("required") and name not in query
        )

    def schema_problems(self, schema: Any, document: object, *, name: str) -> list[str]:
        """Validate a value against one schema of the description. ``name`` is the cache key of the compiled schema."""
        if name not in self._validators:
            whole = {**_convert_nullable(schema), "components": _convert_nullable(self.document.get("components", {}))}
            Draft202012Validator.check_schema(whole)
            self._validators[name] = Draft202012Validator(whole)
        return [
            f"{'/'.join(map(str, error.path)) or '(body)'}: {error.message[:300]}"
            for error in self._validators[name].iter_errors(document)
        ]

    def answer_problems(self, method: str, path: str, *, status: int, document: object) -> list[str]:
        """Return the ways in which a response violates the description. Only the full description has response schemas."""
        operation = self.document["paths"][self.path_of(path)][method.lower()]
        described = operation["responses"].get(str(status))
        if described is None:
            return [f"{method} {path} does not answer {status}"]
        described = self._resolved(described)
        schema = described.get("content", {}).get("application/json", {}).get("schema")
        return [] if schema is None else self.schema_problems(schema, document, name=f"{method} {self.path_of(path)} {status}")

    def _resolved(self, node: Mapping[str, Any]) -> Mapping[str, Any]:
        return _inline_refs(node, self.document) if set(node) == {"$ref"} else node


def _undescribed_properties(schema: Any, document: object, *, inside: str = "") -> Iterator[str]:
    """Yield a problem for each request property that the description does not list."""
    if not isinstance(document, dict) or "properties" not in schema or schema.get("additionalProperties"):
        return
    for name, value in document.items():
        if name not in schema["properties"]:
            yield f"{inside}{name}: not described"
        else:
            yield from _undescribed_properties(schema["properties"][name], value, inside=f"{inside}{name}/")
