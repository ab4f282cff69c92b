"""The ``schema`` command, which prints the JSON Schema of a file type."""

from __future__ import annotations

from typing import Any, Final, cast

import click

from meshkit_chaos.cli.options import format_json
from meshkit_chaos.gate.json_schema_and_reference import GateDocument, gate_schema
from meshkit_chaos.notify.routes_schema_and_reference import notify_schema
from meshkit_chaos.project.schema_and_reference import project_schema
from meshkit_chaos.report.gate_json import decision_schema
from meshkit_chaos.report.verdict_json import verdict_schema
from meshkit_chaos.scenario.json_schema_generator import DocumentKind, editor_schema

_FILE_TYPES: Final = ("scenarios", "environment", "tests", "gate", "overrides", "notify", "project", "verdict", "decision")


@click.command("schema", epilog="Example: meshkit-chaos schema scenarios > chaos-scenarios.schema.json")
@click.argument("document", metavar="[DOCUMENT]", type=click.Choice(_FILE_TYPES), default="scenarios")
def schema_command(document: str) -> int:
    """Print the JSON Schema (draft-07) of a file type, for validation and completion in editors.

    DOCUMENT is scenarios (the default), environment, tests, gate, overrides, notify, project, verdict or decision.
    """
    click.echo(format_json(_build_schema(document)))
    return 0


def _build_schema(file_type: str) -> dict[str, Any]:
    """Return the JSON Schema of a file type, such as "scenarios" or "verdict"."""
    if file_type == "verdict":
        return verdict_schema()
    if file_type == "decision":
        return decision_schema()
    if file_type in ("gate", "overrides"):
        return gate_schema(cast("GateDocument", file_type))
    if file_type == "project":
        return project_schema()
    if file_type == "notify":
        return notify_schema()
    return editor_schema(cast("DocumentKind", file_type))
