"""The ``list faults`` and ``list scenarios`` commands."""

from __future__ import annotations

from pathlib import Path

import click

from meshkit_chaos.campaign.scenario_selection import select_scenarios, selection_filter
from meshkit_chaos.cli.command_group import CommandGroup
from meshkit_chaos.cli.options import FILE, FORMAT, TAGS, format_json
from meshkit_chaos.entry_points import installed_plugins
from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.input_files import load_checked_scenarios
from meshkit_chaos.logs import logger
from meshkit_chaos.plan import fault_steps
from meshkit_chaos.report.text_escaping import one_line
from meshkit_chaos.text_formatting import format_table


@click.group("list", cls=CommandGroup, epilog="Example: meshkit-chaos list faults")
def list_command() -> None:
    """List the available faults, or the scenarios of a file."""


@list_command.command("faults", epilog="Example: meshkit-chaos list faults --format json")
@FORMAT
def faults_command(form: str) -> int:
    """List the built-in faults with their parameters, and the faults of installed plug-ins. No plug-in is loaded."""
    faults = [
        {
            "kind": kind,
            "summary": fault.summary,
            "parameters": [parameter.name for parameter in fault.parameters],
            "plugin": None,
        }
        for kind, fault in CATALOGUE.items()
    ]
    rows = [
        (
            kind,
            fault.summary + (f" [{', '.join(parameter.name for parameter in fault.parameters)}]" if fault.parameters else ""),
        )
        for kind, fault in CATALOGUE.items()
    ]
    for kind, package in installed_plugins("faults", built_in=set(CATALOGUE)).items():
        faults.append({"kind": kind, "summary": "", "parameters": [], "plugin": package})
        rows.append((kind, f"From the plug-in {package}."))
    click.echo(format_json(faults) if form == "json" else "\n".join(format_table(rows)))
    return 0


@list_command.command("scenarios", epilog="Example: meshkit-chaos list scenarios 'leader-*' --tag smoke")
@click.argument("selection", nargs=-1)
@FILE
@TAGS
@FORMAT
def scenarios_command(selection: tuple[str, ...], file: Path, tags: tuple[str, ...], form: str) -> int:
    """List the scenarios that `run` would select, with their faults, tags and titles. SELECTION is a list of ids or globs, by
    default all scenarios.
    """
    loaded = load_checked_scenarios(file, selection_filter(selection, tags))
    chosen = select_scenarios(loaded.scenarios, patterns=selection, tags=tags)
    faults = {scenario.id: list(dict.fromkeys(step.fault for step in fault_steps(scenario.steps))) for scenario in chosen}
    if form == "json":
        data = [
            {
                "id": scenario.id,
                "title": scenario.title,
                "tags": scenario.tags,
                "owner": scenario.owner,
                "severity": scenario.severity,
                "faults": faults[scenario.id],
                "objectives": [objective.id for objective in scenario.objectives],
            }
            for scenario in chosen
        ]
        click.echo(format_json(data))
    elif chosen:
        rows = [
            (candidate.id, ",".join(faults[candidate.id]) or "-", ",".join(candidate.tags) or "-", one_line(candidate.title))
            for candidate in chosen
        ]
        click.echo("\n".join(format_table([("ID", "FAULTS", "TAGS", "TITLE"), *rows])))
    else:
        logger.warning("no scenario was selected")
    return 0
