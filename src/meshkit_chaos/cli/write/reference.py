"""The ``list``, ``rule`` and ``schema`` commands, which describe the faults, the lint rules and the file types."""

import textwrap
from pathlib import Path

import click
from msgspec import structs

from meshkit_chaos.authoring.schemas import SCHEMAS
from meshkit_chaos.base.entry_points import installed_plugins
from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.escaping import one_line
from meshkit_chaos.base.formatting import format_table
from meshkit_chaos.base.logs import logger
from meshkit_chaos.cli.group import CommandGroup
from meshkit_chaos.cli.options import FILE, FORMAT, TAGS, format_json
from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.plan import fault_steps
from meshkit_chaos.scenario.input_files import load_checked_scenarios
from meshkit_chaos.scenario.selection import select_scenarios, selection_filter, warn_of_unknown_tags
from meshkit_chaos.scenario.yaml.other_rules import Rule
from meshkit_chaos.scenario.yaml.rules import RULES
from meshkit_chaos.scenario.yaml.suggestions import close_names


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
    warn_of_unknown_tags(loaded.scenarios, tags)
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


_WIDTH = 100


@click.command("rule", epilog="Example: meshkit-chaos rule MC105")
@click.argument("wanted", metavar="[RULE]", required=False)
@FORMAT
def rule_command(wanted: str | None, form: str) -> int:
    """Explain a lint RULE, given by id or name, with an incorrect and a correct example. Without RULE, list all rules."""
    rules = [_find_rule(wanted)] if wanted else list(RULES.values())
    if form == "json":
        shown = [structs.asdict(rule) for rule in rules]
        click.echo(format_json(shown[0] if wanted else shown))
    elif wanted:
        click.echo(_format_rule(rules[0]))
    else:
        for rule in rules:
            click.echo(f"{rule.id}  {rule.severity:<7}  {rule.name}")
    return 0


def _find_rule(id_or_name: str) -> Rule:
    """Return the lint rule with this id or name. Raises UsageError, with a suggestion, if there is none."""
    by_name = {rule.name: rule for rule in RULES.values()}
    found = RULES.get(id_or_name.upper()) or by_name.get(id_or_name.lower())
    if found is not None:
        return found
    close_matches = (
        close_names(id_or_name.upper(), list(RULES))
        if id_or_name.upper().startswith("MC")
        else close_names(id_or_name, list(by_name))
    )
    hint = f"did you mean {close_matches[0]}?" if close_matches else "`meshkit-chaos rule` lists all rules"
    raise UsageError(f"there is no rule {id_or_name!r}", hint=hint)


def _format_rule(rule: Rule) -> str:
    """Format a lint rule as text, with its rationale, a bad example and a good example."""
    reason = textwrap.fill(rule.reason, width=_WIDTH, break_on_hyphens=False)
    return (
        f"{rule.id} {rule.name} ({rule.severity})\n\n{reason}\n\n"
        f"Bad:\n{textwrap.indent(rule.bad, '  ')}\n\nGood:\n{textwrap.indent(rule.good, '  ')}"
    )


@click.command("schema", epilog="Example: meshkit-chaos schema scenarios > chaos-scenarios.schema.json")
@click.argument("document", metavar="[DOCUMENT]", type=click.Choice(tuple(SCHEMAS)), default="scenarios")
def schema_command(document: str) -> int:
    """Print the JSON Schema (draft-07) of a file type, for validation and completion in editors.

    DOCUMENT is scenarios (the default), environment, tests, gate, overrides, notify, project, verdict or decision. The
    schemas include the faults, environment kinds and channels of installed plug-ins.
    """
    click.echo(format_json(SCHEMAS[document]()))
    return 0
