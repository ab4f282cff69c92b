"""The ``rule`` command, which lists and explains lint rules."""

from __future__ import annotations

import textwrap

import click
from msgspec import structs

from meshkit_chaos.cli.options import FORMAT, format_json
from meshkit_chaos.errors import UsageError
from meshkit_chaos.yaml_loading.lint_rule_catalogue import RULES
from meshkit_chaos.yaml_loading.lint_rule_type import Rule
from meshkit_chaos.yaml_loading.name_suggestions import close_names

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
