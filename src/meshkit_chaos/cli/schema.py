"""The ``schema`` command, which prints the JSON Schema of a file type."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, cast

import click

from meshkit_chaos.cli.options import format_json

if TYPE_CHECKING:
    from meshkit_chaos.gate.json_schema_and_reference import GateDocument
    from meshkit_chaos.scenario.json_schema_generator import DocumentKind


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
        from meshkit_chaos.report.verdict_json import verdict_schema  # noqa: PLC0415  # start-up time

        return verdict_schema()
    if file_type == "decision":
        from meshkit_chaos.report.gate_json import decision_schema  # noqa: PLC0415  # start-up time

        return decision_schema()
    if file_type in ("gate", "overrides"):
        from meshkit_chaos.gate.json_schema_and_reference import gate_schema  # noqa: PLC0415  # imports pydantic's schema writer

        return gate_schema(cast("GateDocument", file_type))
    if file_type == "project":
        from meshkit_chaos.project.schema_and_reference import project_schema  # noqa: PLC0415  # imports pydantic's schema writer

        return project_schema()
    if file_type == "notify":
        from meshkit_chaos.notify.routes_schema_and_reference import notify_schema  # noqa: PLC0415  # imports pydantic's schema writer

        return notify_schema()
    from meshkit_chaos.scenario.json_schema_generator import editor_schema  # noqa: PLC0415  # imports pydantic's schema writer

    return editor_schema(cast("DocumentKind", file_type))
