"""The JSON Schema of each file type, and the comments that point editors to copies of those schemas in a project."""

import json
import posixpath
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final

from meshkit_chaos.gate.output.data import decision_schema
from meshkit_chaos.gate.reference import gate_schema
from meshkit_chaos.notify.routes.schema import notify_schema
from meshkit_chaos.report.verdict_json import verdict_schema
from meshkit_chaos.scenario.json_schema import editor_schema
from meshkit_chaos.scenario.project.editor import read_keys
from meshkit_chaos.scenario.project.schema import project_schema
from meshkit_chaos.scenario.project.settings import PROJECT_FILE

SCHEMAS: Final[Mapping[str, Callable[[], dict[str, Any]]]] = {
    "scenarios": partial(editor_schema, "scenarios"),
    "environment": partial(editor_schema, "environment"),
    "tests": partial(editor_schema, "tests"),
    "gate": partial(gate_schema, "gate"),
    "overrides": partial(gate_schema, "overrides"),
    "notify": partial(notify_schema, plugins=True),
    "project": project_schema,
    "verdict": verdict_schema,
    "decision": decision_schema,
}
_SCHEMA_FOLDER: Final = ".chaos-schemas"
_FILE_TYPE_BY_KEY: Final = {
    "requirements": "gate",
    "routes": "notify",
    "tests": "tests",
    "scenarios": "scenarios",
    "kind": "environment",
    "extends": "environment",
    "abstract": "environment",
}
"""The first of these top-level keys that a file has determines its type."""


def link_schemas(files: Mapping[str, str]) -> tuple[dict[str, str], dict[str, str]]:
    """Return the files with a comment that names their schema, and those schemas. All are texts by relative path."""
    linked, schemas = dict(files), dict[str, str]()
    for name, text in files.items():
        if file_type := _file_type(name, text):
            path = f"{_SCHEMA_FOLDER}/{file_type}.json"
            if path not in schemas:
                schemas[path] = json.dumps(SCHEMAS[file_type](), indent=2, ensure_ascii=False) + "\n"
            linked[name] = f"# yaml-language-server: $schema={posixpath.relpath(path, posixpath.dirname(name) or '.')}\n{text}"
    return linked, schemas


def _file_type(name: str, text: str) -> str | None:
    """Return the key of a file's schema in ``SCHEMAS``, or None if it is another tool's file."""
    if name == PROJECT_FILE:
        return "project"
    keys = read_keys(text) if name.endswith(".yaml") else {}
    types = (file_type for key, file_type in _FILE_TYPE_BY_KEY.items() if key in keys)
    return next(types, None) if keys.get("version") == 1 else None
